-- Grants a share that others can hold too, if the holders of the name, this one counted, are no more
-- than the smallest limit among them, and nobody waits for all of it.
-- KEYS: lock, counter, tombstone, shares, mark. ARGV: holder, TTL, information after the token,
-- highest token known, 1 if the counter may be new, limit.
local lock, counter, tombstone, shares, mark = unpack(KEYS)
local holder, ttl, ending, known, new, limit = unpack(ARGV)
if redis.call('EXISTS', tombstone) == 1 then
  return {'withdrawn'}
end
local own = renew_lease(lock, shares, holder, ttl)
if own then
  return {'granted', string.match(own, '^%x+%.(%d+)'), 0}
end
local count = count_sharers(lock, shares)
if not count then
  local reached = redis.pcall('GET', counter)
  return {'held', read(lock) or '', redis.call('PTTL', lock), type(reached) == 'string' and reached}
end

-- The smallest limit among this one and those of the sharers. They are read only where the number
-- that is kept of them is in the way.
local function smallest_limit()
  local least = math.min(limit, redis.call('HGET', shares, '') or limit)
  if count < least or count >= tonumber(limit) then
    return least
  end
  least = tonumber(limit)
  for _, record in ipairs(redis.call('HVALS', shares)) do
    least = math.min(least, string.match(record, '^(%d+)%.') or limit)
  end
  return least
end

local least = count == 0 and limit or smallest_limit()
if count >= tonumber(least) then
  return held_by_sharers(lock, shares, counter)
end
-- Also if nobody holds the name: sharers would else always be first, and keep the other out for ever.
local waiting = redis.call('GET', mark)
if waiting then
  return {'marked', waiting, redis.call('PTTL', mark)}
end
local text, raised = next_token(counter, known, new)
if not text then
  return {'new'}
end
if count == 0 then
  redis.call('DEL', shares)
end
redis.call('HSET', shares, holder, limit .. '.' .. text .. ending, '', least)
extend_share(lock, shares, holder, ttl)
return {'granted', text, raised}
