-- Like `renew`, for leases that may be shared.
-- KEYS: the lock and the shares of each lease. ARGV: the holder and the TTL in ms of each.
if #KEYS == 2 then
  return {renew_lease(KEYS[1], KEYS[2], ARGV[1], ARGV[2]) and 1 or 0}
end
local answers = {}
for at = 1, #KEYS, 2 do
  local done, value = pcall(renew_lease, KEYS[at], KEYS[at + 1], ARGV[at], ARGV[at + 1])
  answers[#answers + 1] = not done and -1 or value and 1 or 0
end
return answers
