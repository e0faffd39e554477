-- Like `release`, but also for a shared lease, a claim that may have left a mark, and a name that must
-- stay blocked for a while.
-- KEYS: lock, shares, mark, queue, and the tombstone if a request of the same holder may arrive late.
-- While the slot migrates, trailing keys are omitted; the reply is -1 if the shares are needed.
-- ARGV: owner, a placeholder holder (empty to release at once), how long it blocks the name in ms, TTL
-- of the tombstone in ms, queue entry or an empty string.
local READERS = '4294967295'
local lock, shares, mark, queue_key, tombstone = unpack(KEYS)
local owner, vacant, linger, ms, entry = unpack(ARGV)
if not shares and read(lock) == '' then
  return -1
end
local holder = string.sub(owner, 1, 32)
local value, limit = find_lease(lock, shares, holder)
value = owns(owner, value) and value
local waited = mark and redis.call('GET', mark) == holder
-- A reader's release admits nobody while other readers remain.
local makes_room = waited or value and (limit ~= READERS or count_sharers(lock, shares) == 1)
if makes_room then
  -- Start with the command that may be denied, so that a denial has no effect.
  redis.call('PUBLISH', lock, '')
end
if tombstone then
  -- In this order, as in `release`.
  redis.call('PEXPIRE', tombstone, ms)
  redis.call('SET', tombstone, '', 'PX', ms)
end
if waited then
  redis.call('DEL', mark)
end
if value then
  end_lease(lock, shares, value, limit, vacant, string.match(value, '^%x+%.(%d+)'), linger)
end
if queue_key and (makes_room or entry ~= '') and redis.call('EXISTS', queue_key) == 1 then
  open_queue(queue_key, entry).leave(lock, makes_room)
end
return value and 1 or 0
