-- Converts the lease of a holder to one of another limit, and keeps its end. Down it keeps its token
-- and lets nobody in between; up it must be alone, and takes a fresh token.
-- KEYS: lock, counter, shares, queue. ARGV: holder, limit, highest token known, 1 if the counter may be
-- new, TTL in ms for a lock whose expiry was removed, token of the lease that is to be converted.
local lock, counter, shares, queue_key = unpack(KEYS)
local holder, limit, known, new, ttl, expected = unpack(ARGV)
local value, before, remaining = find_lease(lock, shares, holder)
if not value then
  return {'refused'}
end
local token, ending = string.match(value, '^%x+%.(%d+)(.*)$')
local raised = 0
if (limit == '1') ~= (before == '1') and token ~= expected then
  -- It comes late, after another conversion.
  return {'refused'}
end
if limit == '1' and before ~= '1' then
  if count_sharers(lock, shares) ~= 1 then
    return {'refused'}
  end
  token, raised = next_token(counter, known, new)
  if not token then
    return {'new'}
  end
  redis.call('SET', lock, holder .. '.' .. token .. ending, 'PX', remaining)
  redis.call('DEL', shares)
elseif limit ~= '1' and before == '1' then
  -- What may be denied, before the lock is deleted. On a text these do nothing but fail. After the
  -- first of them no server refuses the others for want of memory.
  for _, call in ipairs({{'ZREM', lock, holder}, {'ZADD', lock, 0, holder}, {'ZRANGE', lock, 0, 0}}) do
    local failed = redis.pcall(unpack(call))
    if not string.find(failed.err, '^WRONGTYPE') then
      return failed
    end
  end
  redis.call('PUBLISH', lock, '')
  redis.call('DEL', shares)
  redis.call('HSET', shares, holder, limit .. '.' .. token .. ending, '', limit)
  redis.call('DEL', lock)
  extend_share(lock, shares, holder, remaining < 0 and ttl or remaining)
  if redis.call('EXISTS', queue_key) == 1 then
    open_queue(queue_key, '').leave(lock, true)
  end
end
return {'granted', token, raised}
