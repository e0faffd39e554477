-- Replaces the lease `value` with one for the waiter that wrote `ask`, and returns what to tell it.
-- Returns nil if the token would need a check or a repair that only the waiter's own request can make.
-- Needs `is_less`.
local function pass(lock, value, counter, ask)
  local holder, number, ttl, known, realm, ending = string.match(ask, '^%+(%x+%.)(%d+)%.(%d+)%.(%d+)%.(%x+)(.*)$')
  if realm ~= string.sub(counter, -32) then
    return nil
  end
  -- A counter that is missing belongs to a realm that has ended.
  local reached = redis.call('GET', counter)
  if not reached or not string.find(reached, '^%d+$') then
    return nil
  end
  -- The waiter has seen the ending lease too, although only after it asked.
  if is_less(reached, known) or is_less(reached, string.match(value, '^%d*', 34)) then
    return nil
  end
  redis.call('INCR', counter)
  -- Read as text, because numbers are rounded above 2^53.
  local token = redis.call('GET', counter)
  redis.call('SET', lock, holder .. token .. ending, 'PX', ttl)
  return '=' .. number .. '.' .. token .. '.' .. realm
end
