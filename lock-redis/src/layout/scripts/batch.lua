-- Runs concurrent releases and requests. In the common case each lock to release is held by the
-- releasing holder, each requested lock is free and nobody waits, so one command serves all of them. Otherwise
-- they run one by one. If one fails, its reply is 'alone': it had no effect, and must be sent separately.
-- KEYS: counter; requested locks; their tombstones; their queues; locks to release; their queues;
-- tombstones of the leading releases.
-- ARGV: highest token known, number of requests, number of releases that leave a tombstone; holder,
-- TTL, info suffix and place of each request, where '=' repeats the previous suffix; each releasing
-- owner; the queue entry of each; TTL of each tombstone in ms; the number with which each request asks.
-- Returns a token or the reply of `request` for each request, then 1 or 0 for each release.
local requested, withdrawn = tonumber(ARGV[2]), tonumber(ARGV[3])
local locks, tombstones, queues, released = 1, 1 + requested, 1 + 2 * requested, 1 + 3 * requested
local count, holders = (#KEYS - released - withdrawn) / 2, 3 + 4 * requested
local released_queues, released_end = released + count, released + 2 * count
local entries, tombstone_ttls = holders + count, holders + 2 * count
local numbers = tombstone_ttls + withdrawn
local answers = {}

local function one_by_one(from, to, call)
  for at = from, to do
    local done, answer = pcall(call, at)
    if not done or type(answer) == 'table' and answer.err then
      answer = {'alone'}
    end
    answers[at] = answer
  end
end

-- Releases come first: a request of this batch may want the same lock. Returns false, without
-- any effect, if a lock has waiters.
local function release_all()
  if redis.call('EXISTS', unpack(KEYS, released_queues + 1, released_end)) > 0 then
    return false
  end
  local values = redis.call('MGET', unpack(KEYS, released + 1, released_queues))
  local held, gone = {}, {}
  for at = 1, count do
    local lock = KEYS[released + at]
    -- The same lease can be released twice.
    if owns(ARGV[holders + at], values[at]) and not gone[lock] then
      -- First the command that may be denied, as in `release`.
      redis.call('PUBLISH', lock, '')
      held[#held + 1], gone[lock] = lock, true
      answers[requested + at] = 1
    else
      answers[requested + at] = 0
    end
  end
  for at = 1, withdrawn do
    -- In this order, as in `release`.
    redis.call('PEXPIRE', KEYS[released_end + at], ARGV[tombstone_ttls + at])
    redis.call('SET', KEYS[released_end + at], '', 'PX', ARGV[tombstone_ttls + at])
  end
  if #held > 0 then
    redis.call('DEL', unpack(held))
  end
  return true
end

local function release_one(at)
  at = at - requested
  -- A release without a tombstone has no key there, and ignores the TTL.
  return release(
    KEYS[released + at], KEYS[released_queues + at], KEYS[1], ARGV[holders + at], ARGV[entries + at],
    KEYS[released_end + at], ARGV[tombstone_ttls + at])
end

if count > 0 then
  local done, has_released = pcall(release_all)
  if not done or not has_released then
    one_by_one(requested + 1, requested + count, release_one)
  end
end

for at = 2, requested do
  if ARGV[4 * at + 2] == '=' then
    ARGV[4 * at + 2] = ARGV[4 * at - 2]
  end
end

local function request_one(at)
  local of = 4 * at
  return request(
    KEYS[locks + at], KEYS[1], KEYS[tombstones + at], KEYS[queues + at],
    ARGV[of], ARGV[of + 1], ARGV[of + 2], ARGV[1], '0', ARGV[of + 3], ARGV[numbers + at])
end

-- Takes all tokens at once and returns the one before them. If the counter is new or too low, or Lua
-- would round the tokens, the counter is left unchanged and the requests run one by one.
local function tokens()
  if redis.call('EXISTS', unpack(KEYS, 2, released)) > 0 then
    return nil
  end
  local last = redis.call('INCRBY', KEYS[1], requested)
  local before = last - requested
  if before > 0 and before >= tonumber(ARGV[1]) and last < 9007199254740992 then
    return before
  end
  redis.call('INCRBY', KEYS[1], -requested)
  return nil
end

-- A token as text. `%d` is a C long, which has 32 bits on some platforms; `%.0f` is slower; and
-- `..` rounds.
local function text_of(token)
  return string.format(token < 2147483648 and '%d' or '%.0f', token)
end

if requested > 0 then
  local done, before = pcall(tokens)
  if not done or not before then
    one_by_one(1, requested, request_one)
    return answers
  end
  for at = 1, requested do
    local of, token = 4 * at, before + at
    local value = ARGV[of] .. text_of(token) .. ARGV[of + 2]
    local set = redis.pcall('SET', KEYS[locks + at], value, 'NX', 'PX', ARGV[of + 1])
    -- The same lock can be requested twice.
    if set and set.ok then
      answers[at] = token
    else
      one_by_one(at, at, request_one)
    end
  end
end
return answers
