-- The commands of shares that this user may not use. On a text, those that change something do
-- nothing but fail.
-- KEYS: a text.
local missing, text = {}, KEYS[1]
if redis.call('EXISTS', text) == 0 then
  return redis.error_reply('ERR the realm key is missing')
end
for _, call in ipairs({
  {'TIME'}, {'TYPE', text},
  {'ZADD', text, 0, ''}, {'ZCARD', text}, {'ZRANGE', text, 0, 0}, {'ZRANGEBYSCORE', text, 0, 0},
  {'ZREM', text, ''}, {'ZSCORE', text, ''},
  {'HSET', text, '', ''}, {'HGET', text, ''}, {'HDEL', text, ''}, {'HVALS', text},
}) do
  local answer = redis.pcall(unpack(call))
  local failed = type(answer) == 'table' and answer.err
  if failed and not string.find(failed, '^WRONGTYPE') then
    -- A denial has no error code here. The wording changed in 7.2.
    failed = string.gsub(failed, '^ERR ', '')
    if not (string.find(failed, "The user executing the script can't", 1, true)
        or string.find(failed, '^ACL failure in script') or string.find(failed, '^NOPERM')) then
      return answer
    end
    missing[#missing + 1] = '+' .. string.lower(call[1])
  end
end
return missing
