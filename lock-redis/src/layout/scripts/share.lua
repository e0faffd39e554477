-- Grants a shared lease if the number of holders, including this one, is within the smallest of their
-- limits, the queue admits it, and no mark blocks it.
-- KEYS: lock, counter, tombstone, shares, mark, queue. ARGV: holder, TTL, information after the token,
-- highest token known, 1 if the counter may be new, queue entry or an empty string, limit.
local lock, counter, tombstone, shares, mark, queue_key = unpack(KEYS)
local holder, ttl, ending, known, new, entry, limit = unpack(ARGV)
local queue
if redis.call('EXISTS', tombstone, queue_key) > 0 then
  if redis.call('EXISTS', tombstone) == 1 then
    return {'withdrawn'}
  end
  queue = open_queue(queue_key, entry)
end

local function refuse(answer)
  queue = queue or entry ~= '' and open_queue(queue_key, entry)
  return queue and queue.refuse(answer) or answer
end

local own = renew_lease(lock, shares, holder, ttl)
if own then
  if queue then
    queue.grant()
  end
  return {'granted', string.match(own, '^%x+%.(%d+)'), 0}
end
if queue and queue.is_evicted() then
  return {'evicted'}
end
local count = count_sharers(lock, shares)
if not count then
  local reached = redis.pcall('GET', counter)
  return refuse({'held', read(lock) or '', redis.call('PTTL', lock), type(reached) == 'string' and reached})
end

-- The smallest of this claim's limit and the sharers' limits. The sharers are read only if the stored
-- lower bound would block the claim.
local function smallest_limit(taken)
  -- In Lua 5.4, which Dragonfly has, `math.min` does not convert strings.
  local least = math.min(tonumber(limit), tonumber(redis.call('HGET', shares, '') or limit))
  if taken < least or taken >= tonumber(limit) then
    return least
  end
  least = tonumber(limit)
  for _, record in ipairs(redis.call('HVALS', shares)) do
    least = math.min(least, tonumber(string.match(record, '^(%d+)%.') or limit))
  end
  return least
end

local ahead = not queue and 0 or queue.ahead(count, tonumber(limit))
local least = count == 0 and limit or smallest_limit(count + (ahead or 0))
if count >= tonumber(least) then
  return refuse(held_by_sharers(lock, shares, counter))
elseif not ahead or count + ahead >= tonumber(least) then
  return refuse(count > 0 and queue.reserved() or nil)
end
-- Even if nobody holds the name, or sharers would always win and starve the exclusive waiter.
local waiting = redis.call('GET', mark)
if waiting then
  return refuse({'marked', waiting, redis.call('PTTL', mark)})
end
local text, raised = next_token(counter, known, new)
if not text then
  return {'new'}
end
if count == 0 then
  redis.call('DEL', shares)
end
-- If the earlier sharers' keys expire just now, they take the new lease with them. That can happen once
-- for each of the two keys.
for _ = 1, 3 do
  redis.call('HSET', shares, holder, limit .. '.' .. text .. ending, '', least)
  if extend_share(lock, shares, holder, ttl) then
    break
  end
end
if queue then
  queue.grant(lock)
end
return {'granted', text, raised}
