-- Returns the value, the remaining time in ms and the limit of each sharer's lease.
-- KEYS: lock, shares.
local lock, shares = unpack(KEYS)
if redis.call('TYPE', lock).ok ~= 'zset' or redis.call('EXISTS', shares) == 0 then
  -- The key belongs to another program, or has changed meanwhile.
  local value = read(lock)
  return value and {value, redis.call('PTTL', lock), '1'} or {}
end
local now, answers = clock(), {}
local live = redis.call('ZRANGEBYSCORE', lock, '(' .. now, '+inf', 'WITHSCORES')
for at = 1, #live, 2 do
  local limit, rest = string.match(redis.call('HGET', shares, live[at]) or '', '^(%d+)(%..*)$')
  answers[#answers + 1] = live[at] .. (rest or '')
  answers[#answers + 1] = live[at + 1] - now
  answers[#answers + 1] = limit or '1'
end
return answers
