-- Renames a counter, so that it continues in a new realm, unless a greater one has started there.
-- KEYS: the counter of the old realm, the counter of the new one.
local old, new = redis.call('GET', KEYS[1]), redis.call('GET', KEYS[2])
if not old then
  return 0
elseif new and is_less(old, new) then
  redis.call('DEL', KEYS[1])
else
  redis.call('RENAME', KEYS[1], KEYS[2])
end
return 1
