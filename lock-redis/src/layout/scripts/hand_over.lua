-- Gives the lock of a holder to another one, with a fresh token.
-- KEYS: lock, counter, tombstone of the next holder. ARGV: owner, next holder, TTL in ms, info suffix,
-- highest token known, 1 if the counter may be new.
local lock, counter, tombstone = unpack(KEYS)
local owner, taker, ttl, ending, known, new = unpack(ARGV)
local value, failed = read(lock)
if failed then
  return failed
end
if not owns(owner, value) or redis.call('EXISTS', tombstone) == 1 then
  return {'refused'}
end
local token, raised = next_token(counter, known, new)
if not token then
  return {'new'}
end
redis.call('SET', lock, taker .. token .. ending, 'PX', ttl)
return {'granted', token, raised}
