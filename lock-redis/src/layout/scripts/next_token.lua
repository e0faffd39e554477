-- Takes the counter's next token, or the first one above `known` if the counter has fallen behind.
-- Returns the token as text; 1 if the counter was raised, else 0; and the token as a number, if it
-- is exact and was not raised. Returns nil if the counter is new and `new` does not allow that.
local function next_token(counter, known, new)
  local token = redis.call('INCR', counter)
  if token == 1 and new ~= '1' then
    redis.call('DEL', counter)
    return nil
  end
  -- Read as text, because numbers are rounded above 2^53 and slow to convert.
  local text = redis.call('GET', counter)
  if token > 0 and is_less(known, text) then
    return text, 0, token < 9007199254740992 and token
  end
  redis.call('SET', counter, known)
  redis.call('INCR', counter)
  return redis.call('GET', counter), 1
end
