-- Records the origin of a cluster slot's data. If the slot had another origin in this realm, its master
-- has lost the counter, and a new realm begins.
-- KEYS: realm, the slot's registration. ARGV: id of a new realm, origin.
-- Returns the realm, and the replaced realm or an empty string.
local realm, replaced = redis.call('GET', KEYS[1]), ''
local registered_in, origin = string.match(redis.call('GET', KEYS[2]) or '', '^(%x+)%.(%x+)$')
if not realm or registered_in == realm and origin ~= ARGV[2] then
  realm, replaced = ARGV[1], realm or ''
  redis.call('SET', KEYS[1], realm)
end
redis.call('SET', KEYS[2], realm .. '.' .. ARGV[2])
return {realm, replaced}
