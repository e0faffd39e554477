-- The value at a key: nil if there is none; empty if it is of another type, which counts as held.
local function read(key)
  local value = redis.pcall('GET', key)
  if type(value) ~= 'table' then
    return value
  end
  -- Kvrocks and Dragonfly put text before the code. Quoted text may be the name of a lock.
  if string.find(value.err, "^[^']*WRONGTYPE") then
    return ''
  end
  return nil, value
end
