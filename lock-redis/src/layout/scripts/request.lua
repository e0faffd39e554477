-- Acquires a free lock, renews it if this holder has it, or returns what blocks the request.
-- Given: lock, counter, tombstone, queue_key, holder, ttl, ending (the info suffix after the token),
-- known (the highest token seen), new ('1' if the counter may be new), place (the middle of the queue
-- entry; empty for a claim that does not queue), number (with which it asks to be passed the lock;
-- empty if it does not), and optionally the whole entry.
local queue
if redis.call('EXISTS', lock, tombstone, queue_key) > 0 then
  local value, failed = read(lock)
  if failed then
    return failed
  end
  local is_own = value and string.sub(value, 1, 33) == holder
  local may_write = not value or is_own or place ~= ''
  -- A late request must not take the lock, enter the queue, or extend a newer lease of its holder.
  if may_write and redis.call('EXISTS', tombstone) == 1 then
    return {'withdrawn'}
  end
  if not value or place ~= '' then
    if place ~= '' and not entry then
      -- Every request of a claim must name the same entry, so it has no time.
      entry = holder .. place .. (string.gsub(ending, ',"since":%d+}$', '}'))
    end
    queue = open_queue(queue_key, place ~= '' and entry or '')
  end
  if is_own then
    if redis.call('PEXPIRE', lock, ttl) == 0 then
      -- On Kvrocks, a key can expire during a script. Nobody else can have taken it since it was read.
      redis.call('SET', lock, value, 'PX', ttl)
    end
    if queue then
      queue.grant()
    end
    return {'granted', string.match(value, '^%x+%.(%d+)'), 0}
  elseif queue and queue.is_evicted() then
    return {'evicted'}
  elseif value then
    -- The caller uses the counter to check that this token is plausible.
    local reached = redis.pcall('GET', counter)
    local held = {'held', value, redis.call('PTTL', lock), type(reached) == 'string' and reached}
    local ask = number ~= ''
      and '+' .. holder .. table.concat({number, ttl, known, string.sub(counter, -32)}, '.') .. ending
    return queue and queue.refuse(held, ask) or held
  elseif not queue.ahead(0, 1) then
    return queue.refuse()
  end
end
local text, raised, exact = next_token(counter, known, new)
if not text then
  return {'new'}
end
redis.call('SET', lock, holder .. text .. ending, 'PX', ttl)
if queue then
  -- The next waiter probably has the same options, and so can ask if this one did.
  queue.grant(number ~= '' and lock, true)
end
return exact or {'granted', text, raised}
