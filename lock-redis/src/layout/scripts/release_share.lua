-- As `release`, for a lease of any share and for a claim that may have left a mark; and for a name
-- that is to stay blocked for a while.
-- KEYS: lock, shares, mark, and the tombstone if a request of the same holder may arrive late. While
-- the slot migrates, the last ones are left out; the answer is -1 if the shares are needed after all.
-- ARGV: owner, a holder that nobody has or an empty text to free the place at once, time in ms for
-- which it stays taken, lifetime of the tombstone in ms.
local READERS = '4294967295'
local lock, shares, mark, tombstone = unpack(KEYS)
local owner, vacant, linger, ms = unpack(ARGV)
if not shares and read(lock) == '' then
  return -1
end
local holder = string.sub(owner, 1, 32)
local value, limit = find_lease(lock, shares, holder)
value = owns(owner, value) and value
local waited = mark and redis.call('GET', mark) == holder
-- A reader that leaves others behind lets nobody in.
if waited or value and (limit ~= READERS or count_sharers(lock, shares) == 1) then
  -- First the command that may be denied: then nothing was done.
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
if not value then
  return 0
end
end_lease(lock, shares, value, limit, vacant, string.match(value, '^%x+%.(%d+)'), linger)
return 1
