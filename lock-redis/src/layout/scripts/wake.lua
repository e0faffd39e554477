-- Wakes the waiters that can acquire next.
-- KEYS: lock, queue.
if redis.call('EXISTS', KEYS[2]) == 1 then
  open_queue(KEYS[2], '').leave(KEYS[1], true)
end
return 1
