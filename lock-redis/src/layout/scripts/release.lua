-- Releases the holder's lease, and notifies the waiters. Where a request of the same holder may
-- arrive late, it leaves a tombstone for `ms` milliseconds, which refuses that request.
-- Given: lock, queue_key, owner, entry (that the claim may have in the queue, or empty), tombstone, ms.
local value, failed = read(lock)
if failed then
  return failed
end
local held = owns(owner, value)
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
if (held or entry ~= '') and redis.call('EXISTS', queue_key) == 1 then
  open_queue(queue_key, entry).leave(lock, held)
end
return held and 1 or 0
