-- Exclusive and shared leases. An exclusive lease is a string at the lock's key. Shared leases are a
-- sorted set there: each holder is scored by its expiry, in ms on the server's clock. The hash `shares`
-- maps each holder to `<limit>.<token>[.<information>]`, and the field '' to a lower bound of their
-- limits.
--
-- Redis expires no key while a script runs, but Kvrocks does. So a key that was just read may be gone.

-- The server's clock in ms: rounded down for checking expiry, and rounded up for granting, so that no
-- lease is shorter than its TTL.
local function clock()
  local time = redis.call('TIME')
  local ms = time[1] * 1000 + time[2] / 1000
  return math.floor(ms), math.ceil(ms)
end

-- Returns a holder's lease as a lock value, its limit, and its remaining time in ms; nil if it has
-- none.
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

-- Sets a sharer's lease to `ttl` ms from now; its record must exist. Both keys expire with the last
-- lease, so an exclusive request only needs to check the lock's key. Returns false if one of them has
-- expired meanwhile.
local function extend_share(lock, shares, holder, ttl)
  local now, from = clock()
  local last = tonumber(redis.call('ZRANGE', lock, -1, -1, 'WITHSCORES')[2] or 0)
  last = math.max(last, from + ttl)
  -- Start with a write that allocates nothing, or a server that is out of memory refuses the rest.
  -- Write the set after everything that may be denied, so that it is never left without an expiry.
  if redis.call('PEXPIRE', shares, last - now) == 0 then
    return false
  end
  redis.call('ZADD', lock, from + ttl, holder)
  return redis.call('PEXPIRE', lock, last - now) ~= 0
end

-- Renews a holder's lease, and returns its value; nil if it has none.
local function renew_lease(lock, shares, holder, ttl)
  local value, limit = find_lease(lock, shares, holder)
  local is_extended = false
  if value and limit == '1' then
    is_extended = redis.call('PEXPIRE', lock, ttl) ~= 0
  elseif value then
    is_extended = extend_share(lock, shares, holder, ttl)
  end
  return is_extended and value or nil
end

-- Replaces the value of a lease, and keeps its expiry.
local function replace_text(lock, shares, limit, value)
  if limit == '1' then
    -- Without XX, a lease that has just expired would return, and never expire again.
    redis.call('SET', lock, value, 'XX', 'KEEPTTL')
  else
    redis.call('HSET', shares, string.sub(value, 1, 32), limit .. string.sub(value, 33))
  end
end

-- Ends the lease with this value and limit. If `vacant` is not empty, it is a placeholder holder that
-- takes over the lease for `ms`, with this token.
--
-- No key is used after its deletion, which a node refuses while the slot migrates.
local function end_lease(lock, shares, value, limit, vacant, token, ms)
  local left = vacant ~= '' and '.' .. token .. '.!' .. (string.match(value, '^%x+%.%d+%.!?(.*)$') or '')
  if limit == '1' and left then
    -- A server that is out of memory accepts a SET after a write that allocates nothing.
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

-- Deletes expired sharers and counts the rest; nil if the key holds something else.
local function count_sharers(lock, shares)
  local kind = redis.call('TYPE', lock).ok
  if kind ~= 'zset' then
    return kind == 'none' and 0 or nil
  end
  -- Without the hash, the scores are not known to be expiry times.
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

-- The reply to a claim that sharers block. It names the sharer whose lease expires first.
local function held_by_sharers(lock, shares, counter)
  local first = redis.call('ZRANGE', lock, 0, 0, 'WITHSCORES')
  local limit, rest = string.match(redis.call('HGET', shares, first[1]) or '', '^(%d+)(%..*)$')
  local reached = redis.pcall('GET', counter)
  return {
    'held', first[1] .. (rest or ''), first[2] - clock(), type(reached) == 'string' and reached, limit}
end
