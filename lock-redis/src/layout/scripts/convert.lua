-- Changes the limit of a lease, and keeps its expiry. A downgrade keeps the token and admits nobody in
-- between. An upgrade requires that there is no other holder, and takes a new token.
-- KEYS: lock, counter, shares, queue. ARGV: holder, limit, highest token known, 1 if the counter may be
-- new, TTL in ms for a lock whose expiry was removed, token of the lease to convert.
local lock, counter, shares, queue_key = unpack(KEYS)
local holder, limit, known, new, ttl, expected = unpack(ARGV)
local value, before, remaining = find_lease(lock, shares, holder)
if not value then
  return {'refused'}
end
local token, ending = string.match(value, '^%x+%.(%d+)(.*)$')
local raised = 0
if (limit == '1') ~= (before == '1') and token ~= expected then
  -- This call arrived late, after another conversion.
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
  -- Check the privileges before the lock is deleted. On a string, these commands only fail. After the
  -- first of them, a server that is out of memory accepts the remaining writes.
  for _, call in ipairs({{'ZREM', lock, holder}, {'ZADD', lock, 0, holder}, {'ZRANGE', lock, 0, 0}}) do
    local failed = redis.pcall(unpack(call))
    if not string.find(failed.err, "^[^']*WRONGTYPE") then
      return failed
    end
  end
  -- These calls only check the privileges too. The share's expiry needs the first two.
  clock()
  redis.call('PEXPIRE', shares, ttl)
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
