-- Runs a command on a key unless a later holder was there.
--
-- KEYS: the key, and the fence's, which remembers the highest token; in a cluster both are in one slot.
-- ARGV: the sequencer or the token as text, the command, and what follows the key in it. Put LOCK and the lock's name
-- before them to refuse the sequencer of any other lock.
--
-- The fence has the token in the same form. Where others share the name, that of the highest holder who
-- was alone stands before it. A fence that has met a second realm has the form
--     v2:x.0.upgrade=needed current=NEW last=OLD+NEW OLD/EXCLUSIVE/HIGHEST NEW/EXCLUSIVE/HIGHEST
-- The rule and both forms are described in docs/internals/fences.md.
local HEADER = 'v2:x.0.upgrade=needed'
-- Leading zeros are dropped, since numbers are compared by their length first.
local TOKEN = '^([xs])%.0*(%d+)%.([^%s+]+)$'

-- Numbers are compared as text, because Lua's are exact only up to 2^53. Clients load this file alone, so it shares no code.
local function is_less(a, b)
  return #a < #b or #a == #b and a < b
end

local function max(a, b)
  return is_less(a, b) and b or a
end

local function split(text, pattern)
  local parts = {}
  for part in string.gmatch(text, pattern) do
    parts[#parts + 1] = part
  end
  return parts
end

local function find(list, realm)
  for _, item in ipairs(list) do
    if item == realm or type(item) == 'table' and item.realm == realm then
      return item
    end
  end
end

local function parse_token(text)
  local mode, number, realm = string.match(text, TOKEN)
  if mode and not is_less('18446744073709551615', number) then
    return { is_shared = mode == 's', number = number, realm = realm }
  end
end

-- Returns the one or two tokens of a lease, or nil. A sequencer is ls1.TOKENS.NAME.HOLDER.
local function parse_lease(text)
  local tokens = string.match(text, '^ls1%.(.+)%.[^.]+%.[^.]+$') or text
  local old, new = string.match(tokens, '^(.*)%+(.*)$')
  if not old then
    local token = parse_token(tokens)
    return token and { token }
  end
  old, new = parse_token(old), parse_token(new)
  if old and new and old.is_shared == new.is_shared and old.realm ~= new.realm then
    return { old, new }
  end
end

-- Returns the fence's current realms, those of the lease that last raised it, and its marks in each realm; or nil.
local function parse_fence(text)
  local words = split(text, '%S+')
  local fence = { current = {}, last = {}, marks = {} }
  if words[1] == HEADER then
    fence.current = split(string.match(words[2] or '', '^current=(.+)$') or '', '[^+]+')
    fence.last = split(string.match(words[3] or '', '^last=(.+)$') or '', '[^+]+')
    for at = 4, #words do
      local realm, exclusive, highest = string.match(words[at], '^(.+)/(%d+)/(%d+)$')
      if not realm then
        return nil
      end
      fence.marks[at - 3] = { realm = realm, exclusive = exclusive, highest = highest }
    end
    return #fence.current > 0 and #fence.marks > 0 and fence or nil
  end
  for _, word in ipairs(words) do
    local token = parse_token(word)
    if not token then
      return nil
    end
    local mark = fence.marks[1] or { realm = token.realm, exclusive = '0', highest = '0' }
    if mark.realm ~= token.realm then
      return nil
    end
    if not token.is_shared then
      mark.exclusive = max(mark.exclusive, token.number)
    end
    mark.highest = max(mark.highest, token.number)
    fence = { current = { mark.realm }, last = { mark.realm }, marks = { mark } }
  end
  return fence
end

local function format_fence(fence)
  local words = {}
  if #fence.marks == 1 then
    local mark = fence.marks[1]
    if mark.exclusive ~= '0' or mark.highest == '0' then
      words[1] = 'x.' .. mark.exclusive .. '.' .. mark.realm
    end
    if mark.highest ~= mark.exclusive then
      words[#words + 1] = 's.' .. mark.highest .. '.' .. mark.realm
    end
  else
    words = { HEADER, 'current=' .. table.concat(fence.current, '+'), 'last=' .. table.concat(fence.last, '+') }
    for _, mark in ipairs(fence.marks) do
      words[#words + 1] = mark.realm .. '/' .. mark.exclusive .. '/' .. mark.highest
    end
  end
  return table.concat(words, ' ')
end

local function percent_decode(text)
  return (string.gsub(text, '%%(%x%x)', function(hex) return string.char(tonumber(hex, 16)) end))
end

if ARGV[1] == 'LOCK' then
  table.remove(ARGV, 1)
  local name = table.remove(ARGV, 1)
  local encoded_name = string.match(ARGV[1] or '', '^ls1%..+%.([^.]+)%.[^.]+$')
  if encoded_name and percent_decode(encoded_name) ~= name then
    return redis.error_reply('BADTOKEN this sequencer is for another lock: ' .. ARGV[1])
  end
end
if #ARGV < 2 then
  return redis.error_reply('ERR pass the sequencer and a command')
end

local tokens = parse_lease(ARGV[1])
if not tokens then
  return redis.error_reply('BADTOKEN this is no fencing token: ' .. ARGV[1])
end
if #ARGV > 7000 and not pcall(unpack, ARGV, 3) then
  return redis.error_reply('ERR a script can pass only about 8,000 arguments; split the command')
end
local stored = redis.call('GET', KEYS[2]) or ''
local fence = parse_fence(stored)
if not fence then
  return redis.error_reply('FENCED the fence has the unknown mark ' .. stored .. '; upgrade this script')
end

local realms = {}
local is_comparable_with_last = false
for at, token in ipairs(tokens) do
  realms[at] = token.realm
  if find(fence.last, token.realm) then
    is_comparable_with_last = true
  end
end

-- A new fence admits both realms of a move, until a lease has only one.
if #fence.current == 0 then
  fence.current = realms
end
local current = {}
for _, realm in ipairs(fence.current) do
  if find(realms, realm) then
    current[#current + 1] = realm
  end
end
if #current == 0 then
  local is_sequencer = string.find(ARGV[1], '^ls1%.')
  local move_advice = is_sequencer and '' or 'during a move, pass the sequencer; '
  return redis.error_reply('FENCED the token is of another realm than the fence, which has seen ' ..
    table.concat(fence.current, '+') .. '; ' .. move_advice .. 'if the store was replaced or restored, adopt the realm')
end
fence.current = current

for _, token in ipairs(tokens) do
  local mark = find(fence.marks, token.realm)
  if mark then
    local lowest = token.is_shared and mark.exclusive or mark.highest
    if is_less(token.number, lowest) then
      return redis.error_reply('FENCED a later holder was here, with the token ' .. lowest)
    end
    if token.number == lowest and not token.is_shared and not is_comparable_with_last then
      return redis.error_reply('FENCED a later holder was here, with a token of another realm')
    end
  else
    mark = { realm = token.realm, exclusive = '0', highest = '0' }
    fence.marks[#fence.marks + 1] = mark
    fence.last = realms
  end
  local exclusive = token.is_shared and mark.exclusive or token.number
  local highest = max(mark.highest, token.number)
  if exclusive ~= mark.exclusive or highest ~= mark.highest then
    fence.last = realms
  end
  mark.exclusive, mark.highest = exclusive, highest
end

redis.call('SET', KEYS[2], format_fence(fence))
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
