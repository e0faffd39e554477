-- Runs a command on a key unless a later holder was there.
--
-- KEYS: the key, and the fence's, which remembers the highest token; in a cluster both are in one slot.
-- ARGV: the token as text, the command, and what follows the key in it.
--
-- The fence has the token in the same form. Where others share the name, that of the highest holder who
-- was alone stands before it.
local mode, number, realm = string.match(ARGV[1], '^([xs])%.(%d+)%.(%S+)$')
if not mode then
  return redis.error_reply('BADTOKEN this is no fencing token: ' .. ARGV[1])
end
local alone, sharing = nil, mode == 's' and number
for mark in string.gmatch(redis.call('GET', KEYS[2]) or '', '%S+') do
  local seen_mode, seen, seen_realm = string.match(mark, '^([xs])%.(%d+)%.(%S+)$')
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
return redis.call(ARGV[2], KEYS[1], unpack(ARGV, 3))
