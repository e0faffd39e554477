-- Replaces the information after the token of the holder's lease, and notifies observers.
-- KEYS: lock, and the shares if the lease may be shared. ARGV: holder, information, channel.
-- Returns 1, or 0 if the holder has no lease.
local value, limit = find_lease(KEYS[1], KEYS[2], ARGV[1])
if not value then
  return 0
end
-- Keep the time of the grant, which is the last field.
local since = string.match(value, ',"since":%d+}$')
local information = since and string.sub(ARGV[2], 1, -2) .. since or ARGV[2]
replace_text(KEYS[1], KEYS[2], limit, string.match(value, '^%x+%.%d+') .. information)
-- A hint, which may be denied.
redis.pcall('PUBLISH', ARGV[3], '')
return 1
