-- The number of holders of a name, and its waiters.
-- KEYS: lock, queue.
local waiters = redis.call('EXISTS', KEYS[2]) == 1 and open_queue(KEYS[2], '').list() or {}
if #waiters == 0 then
  return {0, waiters}
end
local is_shared = redis.call('TYPE', KEYS[1]).ok == 'zset'
return {is_shared and redis.call('ZCARD', KEYS[1]) or redis.call('EXISTS', KEYS[1]), waiters}
