-- Switches a fence to another realm, and keeps its marks. fence.lua describes the stored forms.
--
-- KEYS: the fence's key. ARGV: the realm, as `leasehold realm` prints it.
--
--     redis-cli --eval adopt_fence.lua stock:fence , "$(leasehold realm)"
local HEADER = 'v2:x.0.upgrade=needed'
local new_realm = ARGV[1] or ''
if #KEYS ~= 1 or not string.find(new_realm, '^[%w_:%%-]+$') then
  return redis.error_reply('ERR cannot adopt "' .. new_realm .. '": pass one fence key, and the output of "leasehold realm"')
end

local stored = redis.call('GET', KEYS[1]) or ''
if stored == '' then
  return redis.call('SET', KEYS[1], 'x.0.' .. new_realm)
end

local header, marks = string.match(stored, '^(%S+) current=%S+ (last=.+)$')
if header ~= HEADER then
  -- The fence has one realm: an exclusive token, a shared token that is not lower, or both.
  local realm, exclusive, highest = nil, '0', '0'
  for word in string.gmatch(stored, '%S+') do
    local mode, number, of = string.match(word, '^([xs])%.0*(%d+)%.(%S+)$')
    if not mode or realm and of ~= realm then
      return redis.error_reply('ERR ' .. KEYS[1] .. ' does not hold the marks of a fence; check the key, or upgrade this script')
    end
    realm, highest = of, number
    if mode == 'x' then
      exclusive = number
    end
  end
  if realm == new_realm then
    return redis.status_reply('OK')
  end
  marks = 'last=' .. realm .. ' ' .. realm .. '/' .. exclusive .. '/' .. highest
end
return redis.call('SET', KEYS[1], HEADER .. ' current=' .. new_realm .. ' ' .. marks)
