-- Releases the holder's lease, or passes the lock to the first waiter, and notifies the waiters. Where a request
-- of the same holder may arrive late, it leaves a tombstone for `ms` milliseconds, which refuses that request.
-- Given: lock, queue_key, counter, owner, entry (that the claim may have in the queue, or empty), tombstone, ms.
local value, failed = read(lock)
if failed then
  return failed
end
local held = owns(owner, value)
local queue = (held or entry ~= '') and redis.call('EXISTS', queue_key) == 1 and open_queue(queue_key, entry)
-- A tombstone can be denied, and the call must then have had no effect.
local may_pass = held and queue and not tombstone
if may_pass and queue.pass(function(ask) return pass(lock, value, counter, ask) end) then
  -- After the notification, or this would make the waiter request the lease that it is about to receive.
  redis.pcall('PUBLISH', lock, '')
  queue.leave(lock, true)
  return 1
end
-- Start with the command that may be denied, so that a denial has no effect.
if held then
  redis.call('PUBLISH', lock, '')
end
if tombstone then
  -- A server that is out of memory accepts a SET only after a write that allocates nothing.
  redis.call('PEXPIRE', tombstone, ms)
  redis.call('SET', tombstone, '', 'PX', ms)
end
if held then
  redis.call('DEL', lock)
end
if queue then
  queue.leave(lock, held)
end
return held and 1 or 0
