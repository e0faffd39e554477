-- Leases of every share. One that excludes all others is the text of a lock at its key. Sharers are
-- a sorted set there: each holder with the end of its lease, in ms on the server's clock. Beside it
-- the hash `shares` has `<limit>.<token>[.<information>]` of each, and in the field '' a number that
-- is not greater than the smallest limit among them.

-- The server's clock in ms: rounded down, for leases that have ended, and rounded up, for those that
-- are given. So no lease is shorter than its holder was told.
local function clock()
  local time = redis.call('TIME')
  local ms = time[1] * 1000 + time[2] / 1000
  return math.floor(ms), math.ceil(ms)
end

-- The lease of a holder as the text of a lock, its limit, and its remaining time in ms; nil if it
-- has none.
local function find_lease(lock, shares, holder)
  -- A key that may not be read is read again, which raises the error.
  local value = read(lock) or redis.call('GET', lock)
  if value ~= '' then
    if value and string.sub(value, 1, 33) == holder .. '.' then
      return value, '1', redis.call('PTTL', lock)
    end
    return nil
  end
  if not shares or redis.call('TYPE', lock).ok ~= 'zset' then
    return nil
  end
  local remaining = (redis.call('ZSCORE', lock, holder) or 0) - clock()
  local limit, rest = string.match(redis.call('HGET', shares, holder) or '', '^(%d+)(%..*)$')
  if limit and remaining > 0 then
    return holder .. rest, limit, remaining
  end
end

-- Gives a sharer, whose record is written, a lease of `ttl` ms from now on. Both keys end with the
-- last lease, so that a request for a lock need look at nothing else.
local function extend_share(lock, shares, holder, ttl)
  local now, from = clock()
  local last = tonumber(redis.call('ZRANGE', lock, -1, -1, 'WITHSCORES')[2] or 0)
  last = math.max(last, from + ttl)
  -- First what takes no memory, since a server without memory refuses the rest otherwise; and the
  -- set after all that may be denied, since it must not stay without an expiry.
  redis.call('PEXPIRE', shares, last - now)
  redis.call('ZADD', lock, from + ttl, holder)
  redis.call('PEXPIRE', lock, last - now)
end

-- Renews the lease of a holder, and returns its text; nil if it has none.
local function renew_lease(lock, shares, holder, ttl)
  local value, limit = find_lease(lock, shares, holder)
  if value and limit == '1' then
    redis.call('PEXPIRE', lock, ttl)
  elseif value then
    extend_share(lock, shares, holder, ttl)
  end
  return value
end

-- Replaces the text of a lease, and keeps its end.
local function replace_text(lock, shares, limit, value)
  if limit == '1' then
    redis.call('SET', lock, value, 'KEEPTTL')
  else
    redis.call('HSET', shares, string.sub(value, 1, 32), limit .. string.sub(value, 33))
  end
end

-- Ends the lease with this text and limit. If `vacant` is not empty, it is a holder that nobody has,
-- which keeps the place taken for `ms`, with this token.
--
-- No key is used after its deletion, which a node refuses while the slot migrates.
local function end_lease(lock, shares, value, limit, vacant, token, ms)
  local left = vacant ~= '' and '.' .. token .. '.!' .. (string.match(value, '^%x+%.%d+%.!?(.*)$') or '')
  if limit == '1' and left then
    -- After a write that takes no memory, no server refuses a SET for want of it.
    redis.call('PEXPIRE', lock, ms)
    redis.call('SET', lock, vacant .. left, 'PX', ms)
    return
  elseif limit == '1' then
    redis.call('DEL', lock)
    return
  end
  local holder = string.sub(value, 1, 32)
  redis.call('HDEL', shares, holder)
  if left then
    redis.call('HSET', shares, vacant, limit .. left)
    extend_share(lock, shares, vacant, ms)
  elseif redis.call('ZCARD', lock) == 1 then
    redis.call('DEL', lock, shares)
    return
  end
  redis.call('ZREM', lock, holder)
  local remaining = redis.call('ZRANGE', lock, -1, -1, 'WITHSCORES')[2] - clock()
  redis.call('PEXPIRE', lock, remaining)
  redis.call('PEXPIRE', shares, remaining)
end

-- The number of sharers, after those whose leases have ended were deleted; nil if something else is
-- at the key.
local function count_sharers(lock, shares)
  local kind = redis.call('TYPE', lock).ok
  if kind ~= 'zset' then
    return kind == 'none' and 0 or nil
  end
  -- Without the hash, the scores are not known to be lease ends.
  if redis.call('EXISTS', shares) == 0 then
    return nil
  end
  local now = clock()
  repeat
    local ended = redis.call('ZRANGEBYSCORE', lock, '-inf', now, 'LIMIT', 0, 1000)
    if #ended > 0 then
      redis.call('ZREM', lock, unpack(ended))
      redis.call('HDEL', shares, unpack(ended))
    end
  until #ended < 1000
  return redis.call('ZCARD', lock)
end

-- The answer to a claim that sharers keep out: the one of them whose lease ends first.
local function held_by_sharers(lock, shares, counter)
  local first = redis.call('ZRANGE', lock, 0, 0, 'WITHSCORES')
  local limit, rest = string.match(redis.call('HGET', shares, first[1]) or '', '^(%d+)(%..*)$')
  local reached = redis.pcall('GET', counter)
  return {
    'held', first[1] .. (rest or ''), first[2] - clock(), type(reached) == 'string' and reached, limit}
end
