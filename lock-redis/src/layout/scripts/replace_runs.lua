-- Replaces the run records of a job by compare-and-swap. Returns 1, or 0 if nothing was changed.
-- KEYS: runs, and the lock if the writer must hold it. ARGV: the expected and the new text, each
-- prefixed with `=`, or empty for none; the owner of the lock.
if KEYS[2] then
  local value, failed = read(KEYS[2])
  if failed then
    return failed
  elseif not owns(ARGV[3], value) then
    return 0
  end
end
local text = redis.call('GET', KEYS[1])
if (text and '=' .. text or '') ~= ARGV[1] then
  return 0
end
if ARGV[2] == '' then
  redis.call('DEL', KEYS[1])
else
  redis.call('SET', KEYS[1], string.sub(ARGV[2], 2))
end
return 1
