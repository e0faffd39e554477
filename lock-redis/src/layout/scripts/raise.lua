-- Raises the token of the holder's lease, and the counter with it. It never lowers either, and changes
-- no expiry.
-- KEYS: lock, counter, and the shares if the lease may be shared. ARGV: holder, token, 1 if the counter
-- may be new.
local value, limit = find_lease(KEYS[1], KEYS[3], string.sub(ARGV[1], 1, 32))
if not value then
  return {'refused'}
end
local token, ending = string.match(value, '^%x+%.(%d+)(.*)$')
if not token or is_less(ARGV[2], token) then
  return {'refused'}
end
local counter = redis.call('GET', KEYS[2])
if not counter and ARGV[3] ~= '1' then
  return {'new'}
end
if not counter or is_less(counter, ARGV[2]) then
  redis.call('SET', KEYS[2], ARGV[2])
end
if token ~= ARGV[2] then
  replace_text(KEYS[1], KEYS[3], limit, ARGV[1] .. ARGV[2] .. ending)
end
return {'raised'}
