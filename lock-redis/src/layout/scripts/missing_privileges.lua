-- Returns which of SET and the share and queue commands this user may not run, whether it may use the
-- inbox, whether the server is out of memory, and the inbox's error unless that is a denial. On a string
-- key, none of these writes has an effect.
-- KEYS: a string key. ARGV: the inbox.

-- A denial has no error code here. The wording changed in 7.2.
local function is_denial(failed)
  return string.find(failed, "The user executing the script can't", 1, true)
    or string.find(failed, "^[^']*ACL failure in script") or string.find(failed, "^[^']*NOPERM")
end

local missing, text, is_full = {}, KEYS[1], 0
if redis.call('EXISTS', text) == 0 then
  return redis.error_reply('ERR the realm key is missing')
end
for _, call in ipairs({
  {'SET', text, '', 'NX'}, {'TIME'}, {'TYPE', text},
  {'ZADD', text, 0, ''}, {'ZCARD', text}, {'ZRANGE', text, 0, 0}, {'ZRANGEBYSCORE', text, 0, 0},
  {'ZREM', text, ''}, {'ZSCORE', text, ''},
  {'HSET', text, '', ''}, {'HGET', text, ''}, {'HDEL', text, ''}, {'HVALS', text},
}) do
  local answer = redis.pcall(unpack(call))
  local failed = type(answer) == 'table' and answer.err
  -- Privileges are checked before memory.
  if failed and string.find(failed, 'OOM command not allowed', 1, true) then
    is_full = 1
  elseif failed and not string.find(failed, "^[^']*WRONGTYPE") then
    if not is_denial(failed) then
      return answer
    end
    missing[#missing + 1] = '+' .. string.lower(call[1])
  end
end
local published = redis.pcall('PUBLISH', ARGV[1], '@')
if type(published) == 'number' then
  return {missing, 1, is_full, false}
end
local failed = published.err or ''
return {missing, 0, is_full, not is_denial(failed) and failed}
