-- True if `value` is a lease of `owner`, which is a holder, a dot, and its token if that is known. A
-- lease with a greater token was acquired later by the same holder. Needs `is_less`.
local function owns(owner, value)
  if not value or string.sub(value, 1, 33) ~= string.sub(owner, 1, 33) then
    return false
  end
  return #owner == 33 or not is_less(string.sub(owner, 34), string.match(value, '^%d*', 34))
end
