-- Runs a command on a key unless a later holder was there.
--
-- KEYS: the key, and the fence's, which remembers the highest token; in a cluster both are in one slot.
-- ARGV: the token as text, the command, and what follows the key in it.
--
-- The fence has the token in the same form. Where others share the name, that of the highest holder who
-- was alone stands before it.
--
-- Leading zeros are dropped, since numbers are compared by their length first.
local TOKEN = '^([xs])%.0*(%d+)%.(%S+)$'
local mode, number, realm = string.match(ARGV[1], TOKEN)
if not mode or is_less('18446744073709551615', number) then
  return redis.error_reply('BADTOKEN this is no fencing token: ' .. ARGV[1])
end
if #ARGV > 7000 and not pcall(unpack, ARGV, 3) then
  return redis.error_reply('ERR a script can pass only about 8,000 arguments; split the command')
end
local alone, sharing = nil, mode == 's' and number
for mark in string.gmatch(redis.call('GET', KEYS[2]) or '', '%S+') do
  local seen_mode, seen, seen_realm = string.match(mark, TOKEN)
  if not seen_mode then
    return redis.error_reply('FENCED the fence has the unknown mark ' .. mark .. '; upgrade this script')
  end
  if seen_realm ~= realm then
    return redis.error_reply('FENCED the token is of another realm than the fence, which has seen ' .. seen_realm)
  end
  if is_less(number, seen) and not (mode == 's' and seen_mode == 's') then
    return redis.error_reply('FENCED a later holder was here, with the token ' .. seen)
  end
  if seen_mode == 'x' then
    alone = seen
  elseif sharing and is_less(sharing, seen) then
    sharing = seen
  end
end
if mode == 'x' then
  alone = number
end
local marks = {}
if alone then
  marks[1] = 'x.' .. alone .. '.' .. realm
end
if sharing then
  marks[#marks + 1] = 's.' .. sharing .. '.' .. realm
end
redis.call('SET', KEYS[2], table.concat(marks, ' '))
local reply = redis.call(ARGV[2], KEYS[1], unpack(ARGV, 3))
-- Lua has rounded such a number, so a counter is read again, as text.
if type(reply) == 'number' and math.abs(reply) >= 2 ^ 53 then
  local command = string.upper(ARGV[2])
  if command == 'HINCRBY' then
    return redis.call('HGET', KEYS[1], ARGV[3])
  elseif string.find(command, '^INCR') or string.find(command, '^DECR') then
    return redis.call('GET', KEYS[1])
  end
end
return reply
