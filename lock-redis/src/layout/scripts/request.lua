-- Takes a free lock, renews the holder's own, or returns the current holder.
-- Given: lock, counter, tombstone, holder, ttl, ending (the info suffix after the token), known (the
-- highest token seen), new ('1' if the counter may be new).
if redis.call('EXISTS', lock, tombstone) == 0 then
  local text, raised, number = next_token(counter, known, new)
  if not text then
    return {'new'}
  end
  redis.call('SET', lock, holder .. text .. ending, 'PX', ttl)
  return number or {'granted', text, raised}
end
local value, failed = read(lock)
if failed then
  return failed
end
if not value then
  return {'withdrawn'}
end
if string.sub(value, 1, 33) == holder then
  -- A late request must not change the expiry of a newer lease of its holder.
  if redis.call('EXISTS', tombstone) == 1 then
    return {'withdrawn'}
  end
  redis.call('PEXPIRE', lock, ttl)
  return {'granted', string.match(value, '^%x+%.(%d+)'), 0}
end
-- The counter is returned because it shows whether it can have given this token.
local reached = redis.pcall('GET', counter)
return {'held', value, redis.call('PTTL', lock), type(reached) == 'string' and reached}
