-- Returns the realm's id. Starts a new realm if there is none, or on request.
-- KEYS: realm. ARGV: id of a new realm, 1 to replace an existing realm.
local realm = redis.call('GET', KEYS[1])
if realm and ARGV[2] ~= '1' then
  return realm
end
redis.call('SET', KEYS[1], ARGV[1])
return ARGV[1]
