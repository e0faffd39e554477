-- Ends the lease of the holder that was seen, and consumes a token.
-- KEYS: lock, counter, and the shares if the holder is a sharer. ARGV: holder, a placeholder holder
-- (empty to release at once), highest token known, 1 if the counter may be new, how far a token may be
-- ahead of the counter.
local value, limit, remaining = find_lease(KEYS[1], KEYS[3], string.sub(ARGV[1], 1, 32))
if not value then
  return {'other'}
end
if ARGV[2] ~= '' and remaining < 0 then
  return {'endless'}
end
-- A token that the counter cannot have issued was written by another program, and is ignored.
local known, counter = string.match(value, '^%x+%.(%d+)'), redis.call('GET', KEYS[2])
local reached = math.max(tonumber(ARGV[3]), tonumber(counter or '0'))
if tonumber(known) < tonumber(ARGV[3]) or tonumber(known) > reached + tonumber(ARGV[5]) then
  known = ARGV[3]
end
-- A server that is out of memory accepts the other writes after this one, which changes nothing.
redis.pcall('RENAME', KEYS[1], KEYS[1])
local token, raised = next_token(KEYS[2], known, ARGV[4])
if not token then
  return {'new'}
end
if ARGV[2] == '' then
  -- First the command that may be denied, as for a release.
  redis.call('PUBLISH', KEYS[1], '')
end
end_lease(KEYS[1], KEYS[3], value, limit, string.sub(ARGV[2], 1, 32), token, remaining)
return {'broken', token, raised, value, remaining}
