-- Removes a waiter from the queue, with its mark. Returns its entry, or nil if it does not wait.
-- KEYS: lock, queue, mark. ARGV: holder.
local lock, queue_key, mark = unpack(KEYS)
if redis.call('EXISTS', queue_key) == 0 then
  return false
end
for _, waiter in ipairs(open_queue(queue_key, '').list()) do
  if string.sub(waiter[1], 1, 32) == ARGV[1] then
    if redis.call('GET', mark) == ARGV[1] then
      redis.call('DEL', mark)
    end
    open_queue(queue_key, waiter[1]).evict(lock)
    return waiter[1]
  end
end
return false
