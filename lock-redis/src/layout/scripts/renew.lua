-- Sets the expiry of the locks that these holders still hold. It never acquires a lock.
-- KEYS: locks. ARGV: the holder and the TTL in ms of each. Returns 1, 0, or -1 for a lock that could
-- not be read. A call for that lock alone returns the error.
local answers = {}
for at = 1, #KEYS do
  local value, failed = read(KEYS[at])
  if failed and #KEYS == 1 then
    return failed
  elseif failed then
    answers[at] = -1
  elseif value and string.sub(value, 1, 33) == ARGV[2 * at - 1] then
    answers[at] = redis.call('PEXPIRE', KEYS[at], ARGV[2 * at])
  else
    answers[at] = 0
  end
end
return answers
