-- The queue of a name: a sorted set with two members per waiter. Its entry,
-- `<holder>.<limit>.<inbox>[.<information>]`, is scored by its arrival in microseconds. The same
-- text after a minus sign is scored by the negated time in ms at which the entry lapses.
--
-- Returns the steps for the claim with this entry, which is empty if the claim does not queue. No
-- step raises an error: without privileges or memory, locks work as if there were no queue.
local function open_queue(key, entry)
  -- The same as `Contention::entry_ttl`.
  local ENTRY_TTL = string.find(key, 'leasehold-test-long-entries', 1, true) and 60000 or 2000
  -- Limits the entries that a call looks at.
  local WINDOW = 128
  local arrival, now, position
  local is_usable = pcall(function()
    local time = redis.call('TIME')
    arrival = time[1] * 1000000 + time[2]
    now = math.floor(arrival / 1000)
    position = entry ~= '' and tonumber(redis.call('ZSCORE', key, entry) or '')
  end)
  -- What a walk has found: the members of lapsed entries, the first live entry, and the shortest
  -- remaining time of a live one.
  local lapsed, first, soonest = {}, nil, ENTRY_TTL
  local queue = {}

  local function attempt(step)
    is_usable = is_usable and pcall(step)
  end

  -- The remaining time of an entry. One from before a backward clock step has lapsed.
  local function remaining(other)
    local left = -(redis.call('ZSCORE', key, '-' .. other) or 0) - now
    return left <= ENTRY_TTL and left or 0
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
          if #lapsed > WINDOW then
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

  -- Wakes up to `most` of the waiters that arrived after `after` and fit beside the holders. With
  -- `tells_first`, the first waiter is woken even if it does not fit, so that it watches the holder.
  local function wake(lock, after, most, tells_first)
    local kind = redis.call('TYPE', lock).ok
    local holders = kind == 'none' and 0 or kind == 'zset' and redis.call('ZCARD', lock) or math.huge
    local inboxes, ahead, least = string.match(key, '^[^\31]*\31') .. 'inbox:', 0, math.huge
    walk(nil, function(other, limit, arrived)
      least = math.min(least, limit)
      local fits = holders + ahead < least
      local holder, inbox = string.match(other, '^(%x+)%.%d+%.(%x*)')
      if arrived > after and inbox ~= '' and (fits or tells_first and ahead == 0) then
        redis.pcall('PUBLISH', inboxes .. inbox, '@' .. holder)
        most = most - 1
      end
      ahead = ahead + 1
      return holders + ahead >= least or ahead == WINDOW or most == 0
    end)
  end

  local function delete_entry()
    if position then
      redis.call('ZREM', key, entry, '-' .. entry)
    end
  end

  -- The number of live entries ahead of the claim; nil if they leave it no room beside `holders`.
  function queue.ahead(holders, limit)
    local ahead, is_full = 0, false
    attempt(function()
      walk(position, function(_, other_limit)
        ahead, limit = ahead + 1, math.min(limit, other_limit)
        is_full = holders + ahead >= limit or ahead == WINDOW
        return is_full
      end)
    end)
    return not is_usable and 0 or not is_full and ahead or nil
  end

  -- Creates or extends the entry of a refused claim. `answer` names what holds the name, or is nil
  -- if the name is only reserved. Returns 'queued', the answer, the claim's rank (0 for the first
  -- waiter, -1 without an entry), and the time until an entry that blocks it can lapse.
  function queue.refuse(answer)
    local rank = -1
    answer = answer or {'reserved', first}
    if entry ~= '' then
      if not first then
        queue.ahead(1, 1)
      end
      -- Entries need not survive a restart, so they cost no sync and no replication.
      local is_local = pcall(redis.set_repl, redis.REPL_NONE)
      attempt(function()
        -- A waiter that polls does not write every time.
        if not position or remaining(entry) < ENTRY_TTL - 50 then
          position = position or math.max(arrival, (redis.call('ZRANGE', key, -1, -1, 'WITHSCORES')[2] or 0) + 1)
          redis.call('ZADD', key, position, entry, -(now + ENTRY_TTL), '-' .. entry)
          redis.call('PEXPIRE', key, ENTRY_TTL)
        end
        rank = first and 1 or 0
        -- Only a waiter without an inbox needs more, to choose its polling interval.
        if first and not string.find(entry, '^%x+%.%d+%.%x') then
          rank = #redis.call('ZRANGEBYSCORE', key, 0, position - 1, 'LIMIT', 0, 50)
        end
      end)
      if is_local then
        redis.set_repl(redis.REPL_ALL)
      end
    end
    return {'queued', answer, rank, soonest}
  end

  -- Deletes the entry of a granted claim, and the lapsed ones that it has passed. A sharer gives
  -- its `lock` and wakes the next few, since the release may not have reached them all.
  function queue.grant(lock)
    attempt(function()
      delete_lapsed()
      delete_entry()
      if lock and position then
        wake(lock, position, 4, false)
      end
    end)
  end

  -- Deletes the entry, and wakes those who gain by that, or by a lease that `has_ended`.
  function queue.leave(lock, has_ended)
    attempt(function()
      delete_entry()
      if has_ended or position then
        wake(lock, has_ended and 0 or position, WINDOW, true)
      end
    end)
  end

  -- Each live entry in order, with its age and its remaining time in ms.
  function queue.list()
    local all = {}
    attempt(function()
      walk(nil, function(other, _, arrived, left)
        all[#all + 1] = {other, math.max(0, math.floor((arrival - arrived) / 1000)), left}
      end)
    end)
    return all
  end

  return queue
end
