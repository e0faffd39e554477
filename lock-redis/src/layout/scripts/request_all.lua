-- An exclusive request for a claim that publishes a value or has met sharers. It runs `request`, and
-- sets a mark while the claim waits for sharers to leave. The mark blocks new sharers.
-- KEYS: lock, counter, tombstone, shares, mark, queue. ARGV: holder, TTL, information after the token,
-- highest token known, 1 if the counter may be new, queue entry or an empty string, TTL of the mark in
-- ms or 0 for none, 1 if a value is published.
local lock, counter, tombstone, shares, mark, queue_key = unpack(KEYS)
local holder, ttl, ending, known, new, entry, mark_ms, shows = unpack(ARGV)
local answer = request(lock, counter, tombstone, queue_key, holder .. '.', ttl, ending, known, new, entry, '', entry)
local waiting = redis.call('GET', mark)
if type(answer) == 'number' or answer[1] == 'granted' then
  if waiting == holder then
    redis.call('DEL', mark)
  end
  if shows == '1' then
    -- A hint, which may be denied.
    redis.pcall('PUBLISH', shares, '')
  end
  return answer
end
local is_queued = answer[1] == 'queued'
local refusal = is_queued and answer[2] or answer
-- Only the first waiter has a mark. A later waiter's mark would block the sharers queued ahead of it.
if is_queued and answer[3] > 0 then
  mark_ms = '0'
  if waiting == holder then
    redis.call('DEL', mark)
  end
end
if refusal[1] ~= 'held' then
  return answer
end
-- After a downgrade this holder may be one of the sharers, which is not an exclusive lease.
local count = refusal[2] == '' and count_sharers(lock, shares)
if mark_ms ~= '0' and (waiting == holder or count and not waiting) and redis.call('EXISTS', tombstone) == 0 then
  -- If the server is out of memory, the claim waits without a mark.
  redis.pcall('SET', mark, holder, 'PX', mark_ms)
end
if count and count > 0 then
  refusal = held_by_sharers(lock, shares, counter)
end
return is_queued and {'queued', refusal, answer[3], answer[4]} or refusal
