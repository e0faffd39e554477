-- The run records of a job, or nil.
-- KEYS: runs.
local text = redis.call('GET', KEYS[1])
-- A master that was demoted would answer with stale data. These writes change nothing, but a replica
-- refuses them. Other refusals, such as that of a read-only user, do not matter.
local probe
if text then
  probe = redis.pcall('RENAME', KEYS[1], KEYS[1])
else
  probe = redis.pcall('DEL', KEYS[1])
end
if type(probe) == 'table' and probe.err and string.find(probe.err, 'READONLY', 1, true) then
  return redis.error_reply('READONLY the server is a replica')
end
return text
