-- The queue of a name: a sorted set with two members per waiter. Its entry,
-- `<holder>.<limit>.<inbox>[.<information>]`, is scored by its arrival in microseconds. The same
-- text after a minus sign is scored by the negated time in ms at which the entry lapses. After
-- an exclamation mark, and scored in the same way, it tells a waiter that it was evicted.
--
-- The first waiter may ask the next release to pass the lock to it. There is at most one such member,
-- `+<holder>.<number>.<TTL>.<highest token>.<realm>[.<information>]`. It is scored by the negated
-- time in microseconds at which it lapses, which makes it the lowest.
--
-- Returns the steps for the claim with this entry, which is empty if the claim does not queue. Only
-- the operator's steps raise errors: without privileges or memory, locks work as if there were no queue.
local function open_queue(key, entry)
  -- The same as `Contention::ENTRY_TTL`.
  local ENTRY_TTL = 2000
  -- A waiter with an inbox and `NEAR` entries ahead repeats its request only every four seconds.
  local NEAR, FAR_TTL = 8, ENTRY_TTL + 3000
  local EVICTION_TTL = 60000
  -- In microseconds; the same as `PassedLease::ASK_TTL`.
  local ASK_TTL = ENTRY_TTL * 125
  -- Limits the entries that a call looks at.
  local WINDOW = 128
  local arrival, now, position
  local is_usable = pcall(function()
    local time = redis.call('TIME')
    arrival = time[1] * 1000000 + time[2]
    now = math.floor(arrival / 1000)
    position = entry ~= '' and tonumber(redis.call('ZSCORE', key, entry) or '')
  end)
  -- The results of `walk`: the members of lapsed entries, the first live entry, and the shortest
  -- remaining time of a live one.
  local lapsed, first, soonest = {}, nil, ENTRY_TTL
  -- The first entry with the smallest limit among those ahead of the claim.
  local strictest
  local is_listing = false
  local queue = {}

  local function attempt(step)
    is_usable = is_usable and pcall(step)
  end

  -- The remaining time of an entry. One from before a backward clock step has lapsed.
  local function remaining(other)
    local left = -(redis.call('ZSCORE', key, '-' .. other) or 0) - now
    return left <= FAR_TTL and left or 0
  end

  local function delete_lapsed()
    if #lapsed > 0 then
      redis.call('ZREM', key, unpack(lapsed))
      lapsed = {}
    end
  end

  -- Calls `visit` with each live entry that arrived before `to`, its limit, its arrival and its
  -- remaining time, until it returns true.
  local function walk(to, visit)
    local from, size = 0, 2
    while true do
      local page = redis.call('ZRANGEBYSCORE', key, from, to and to - 1 or '+inf', 'WITHSCORES', 'LIMIT', 0, size)
      for at = 1, #page, 2 do
        local other, left = page[at], remaining(page[at])
        local limit = tonumber(string.match(other, '^%x+%.(%d+)%.') or '')
        if left > 0 and limit then
          first, soonest = first or other, math.min(soonest, left)
          if visit(other, limit, tonumber(page[at + 1]), left) then
            return
          end
        else
          lapsed[#lapsed + 1] = other
          lapsed[#lapsed + 1] = '-' .. other
          -- A few keep their places, in case they are only late. Many would slow down every call.
          if #lapsed > WINDOW and not is_listing then
            delete_lapsed()
          end
        end
      end
      if #page < 2 * size then
        return
      end
      from, size = page[#page] + 1, math.min(4 * size, WINDOW)
    end
  end

  -- The channel of a waiter's store; nil if it polls.
  local function inbox_of(other)
    local id = string.match(other, '^%x+%.%d+%.(%x+)')
    return id and string.match(key, '^[^\31]*\31') .. 'inbox:' .. id
  end

  local function notify(other, content)
    local inbox = inbox_of(other)
    if inbox then
      redis.pcall('PUBLISH', inbox, '@' .. string.match(other, '^%x+') .. (content or ''))
    end
    return inbox
  end

  -- The stored ask, and the time at which it lapses.
  local function find_ask()
    local lowest = redis.pcall('ZRANGE', key, 0, 0, 'WITHSCORES')
    if lowest[1] and string.sub(lowest[1], 1, 1) == '+' then
      return lowest[1], -lowest[2]
    end
  end

  local function is_ask_of(ask, other)
    return ask and other and string.sub(ask, 2, 34) == string.sub(other, 1, 33)
  end

  -- Keeps the queue for at least this long.
  local function keep(ms)
    if redis.call('PTTL', key) < ms then
      redis.call('PEXPIRE', key, ms)
    end
  end

  -- Wakes up to `most` of the waiters that arrived after `after` and fit beside the holders. With
  -- `tells_first`, the first waiter is woken even if it does not fit, so that it watches the holder.
  local function wake(lock, after, most, tells_first)
    local kind = redis.call('TYPE', lock).ok
    local holders = kind == 'none' and 0 or kind == 'zset' and redis.call('ZCARD', lock) or math.huge
    local ahead, least = 0, math.huge
    walk(nil, function(other, limit, arrived)
      least = math.min(least, limit)
      local fits = holders + ahead < least
      if arrived > after and (fits or tells_first and ahead == 0) and notify(other) then
        most = most - 1
      end
      ahead = ahead + 1
      return holders + ahead >= least or ahead == WINDOW or most == 0
    end)
  end

  local function delete_entry()
    if not position then
      return
    end
    local ask = find_ask()
    if is_ask_of(ask, entry) then
      redis.call('ZREM', key, entry, '-' .. entry, ask)
    else
      redis.call('ZREM', key, entry, '-' .. entry)
    end
  end

  -- The number of live entries ahead of the claim; nil if they leave it no room beside `holders`.
  function queue.ahead(holders, limit)
    local ahead, is_full = 0, false
    attempt(function()
      walk(position, function(other, other_limit)
        strictest = (not strictest or other_limit < limit) and other or strictest
        ahead, limit = ahead + 1, math.min(limit, other_limit)
        is_full = holders + ahead >= limit or ahead == WINDOW
        return is_full
      end)
    end)
    return not is_usable and 0 or not is_full and ahead or nil
  end

  function queue.is_evicted()
    local is_evicted = false
    if entry ~= '' and not position then
      attempt(function()
        is_evicted = -(redis.call('ZSCORE', key, '!' .. entry) or 0) > now
      end)
    end
    return is_evicted
  end

  -- The refusal of a claim for which only the waiters ahead leave no room.
  function queue.reserved()
    return {'reserved', strictest or first}
  end

  -- Creates or extends the entry of a refused claim. `answer` is nil if nobody holds the name.
  -- Returns 'queued', the answer, the claim's rank (0 for the first waiter, -1 without an entry),
  -- and the time until an entry that blocks it can lapse. The first waiter's `ask` is stored.
  function queue.refuse(answer, ask)
    local rank, is_held = -1, answer ~= nil
    answer = answer or queue.reserved()
    if entry ~= '' then
      if not first then
        queue.ahead(1, 1)
      end
      -- Entries need not survive a restart, so they cost no sync and no replication.
      local is_local = pcall(redis.set_repl, redis.REPL_NONE)
      attempt(function()
        local polls = not string.find(entry, '^%x+%.%d+%.%x')
        local is_far = is_held and first and not polls and position and arrival - position > 500000
          and #redis.call('ZRANGEBYSCORE', key, 0, position - 1, 'LIMIT', NEAR - 1, 1) > 0
        local ttl = is_far and FAR_TTL or ENTRY_TTL
        -- Most polls only read.
        if not position or remaining(entry) < ttl - (polls and 500 or 50) then
          position = position or math.max(arrival, (redis.call('ZRANGE', key, -1, -1, 'WITHSCORES')[2] or 0) + 1)
          redis.call('ZADD', key, position, entry, -(now + ttl), '-' .. entry)
          keep(ttl)
        end
        rank = is_far and 2 or first and 1 or 0
        if ask and not first then
          local earlier = find_ask()
          if earlier then
            redis.call('ZREM', key, earlier)
          end
          redis.call('ZADD', key, -(arrival + ASK_TTL), ask)
        end
        -- Only a waiter that polls needs more, to choose its interval.
        if first and polls then
          rank = #redis.call('ZRANGEBYSCORE', key, 0, position - 1, 'LIMIT', 0, 50)
        end
      end)
      if is_local then
        redis.set_repl(redis.REPL_ALL)
      end
    end
    return {'queued', answer, rank, soonest}
  end

  -- Deletes the entry of a granted claim, and the lapsed ones that it has passed. A sharer passes
  -- `lock` and wakes the next few waiters, since the release may not have reached them all. With
  -- `tells_first`, the waiter that is now first is woken in any case, so that it asks for the lock.
  function queue.grant(lock, tells_first)
    attempt(function()
      delete_lapsed()
      delete_entry()
      if lock and position then
        wake(lock, position, 4, tells_first)
      end
    end)
  end

  -- Calls `grant` with the first waiter's ask, if that is fresh. If it returns a notification, the
  -- waiter has the lock, and this returns true.
  function queue.pass(grant)
    local is_passed = false
    -- Not an `attempt`: if passing fails, as it does without memory, the waiter must still be woken.
    pcall(function()
      local ask, lapses_at = find_ask()
      -- One from before a backward clock step has lapsed too.
      if not ask or lapses_at <= arrival or lapses_at > arrival + ASK_TTL then
        return
      end
      walk(nil, function() return true end)
      if not is_ask_of(ask, first) then
        return
      end
      -- A message for nobody shows whether the waiter's process is still connected. A pattern
      -- subscriber counts too, and a waiter that has just died then blocks like one that is paused.
      if redis.call('PUBLISH', inbox_of(first), '@') == 0 then
        return
      end
      local content = grant(ask)
      if content then
        is_passed = true
        notify(first, content)
        delete_lapsed()
        redis.call('ZREM', key, first, '-' .. first, ask)
      end
    end)
    return is_passed
  end

  -- Deletes the entry, and wakes the waiters that this unblocks. `has_ended` means that a lease has
  -- ended too.
  function queue.leave(lock, has_ended)
    attempt(function()
      delete_entry()
      if entry ~= '' and not position then
        redis.call('ZREM', key, '!' .. entry)
      end
      if has_ended or position then
        wake(lock, has_ended and 0 or position, WINDOW, true)
      end
    end)
  end

  -- Replaces the entry with a marker, and wakes its waiter and those that this unblocks.
  function queue.evict(lock)
    -- In this order, because a server without memory accepts a write only after a deletion.
    redis.call('ZREM', key, '-' .. entry)
    redis.call('ZADD', key, -(now + EVICTION_TTL), '!' .. entry)
    keep(EVICTION_TTL)
    queue.leave(lock, false)
    notify(entry)
  end

  -- Each live entry in order, with its age and its remaining time in ms. It only reads.
  function queue.list()
    local all = {}
    is_listing = true
    if not is_usable then
      -- Raises the error again.
      redis.call('TIME')
    end
    walk(nil, function(other, _, arrived, left)
      all[#all + 1] = {other, math.max(0, math.floor((arrival - arrived) / 1000)), left}
    end)
    return all
  end

  return queue
end
