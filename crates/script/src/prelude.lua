-- Functions of the library that call functions of the script. They are written in Lua so that a run can pause
-- within them. Errors of this code have no place in the source: see `LuaFrame::place`.
local search, resume_wrapped = ...
local concat, sub, type, next, error, pairs = table.concat, string.sub, type, next, error, pairs
local loadstring, create, getn = loadstring, coroutine.create, table.getn

-- The quicksort of PUC Lua 5.1: the order of equal elements, and what becomes of a comparison that contradicts
-- itself, follow from its steps.
local function sort(list, less)
  less = less or function(a, b) return a < b end
  local function part(low, high)
    while low < high do
      if less(list[high], list[low]) then list[low], list[high] = list[high], list[low] end
      if high - low == 1 then break end
      local middle = (low + high - (low + high) % 2) / 2
      if less(list[middle], list[low]) then
        list[middle], list[low] = list[low], list[middle]
      elseif less(list[high], list[middle]) then
        list[middle], list[high] = list[high], list[middle]
      end
      if high - low == 2 then break end
      local pivot = list[middle]
      list[middle], list[high - 1] = list[high - 1], pivot
      local i, j = low, high - 1
      while true do
        i = i + 1
        while less(list[i], pivot) do
          if i > high then error("invalid order function for sorting") end
          i = i + 1
        end
        j = j - 1
        while less(pivot, list[j]) do
          if j < low then error("invalid order function for sorting") end
          j = j - 1
        end
        if j < i then break end
        list[i], list[j] = list[j], list[i]
      end
      list[high - 1], list[i] = list[i], list[high - 1]
      if i - low < high - i then
        part(low, i - 1)
        low = i + 1
      else
        part(i + 1, high)
        high = i - 1
      end
    end
  end
  part(1, getn(list))
end

local function foreach(table, call)
  for key, value in next, table do
    local result = call(key, value)
    if result ~= nil then return result end
  end
end

local function foreachi(list, call)
  for index = 1, getn(list) do
    local result = call(index, list[index])
    if result ~= nil then return result end
  end
end

-- `search` returns the first and last place of a match and its captures.
local function gmatch(text, pattern)
  local at = 1
  local function step(from, to, ...)
    if from then
      at = (to >= from and to or from) + 1
      return ...
    end
  end
  return function() return step(search(text, pattern, at, false)) end
end

local function gsub(text, pattern, replace, limit)
  local parts, count, at, anchored = {}, 0, 1, sub(pattern, 1, 1) == "^"
  local function call(from, to, ...)
    if from then return from, to, (replace(...)) end
  end
  while not limit or count < limit do
    local from, to, value = call(search(text, pattern, at, true))
    if not from then break end
    count = count + 1
    parts[#parts + 1] = sub(text, at, from - 1)
    if not value then
      value = sub(text, from, to)
    elseif type(value) ~= "string" and type(value) ~= "number" then
      error("invalid replacement value (a " .. type(value) .. ")")
    end
    parts[#parts + 1] = value
    if to >= from then
      at = to + 1
    elseif from <= #text then
      parts[#parts + 1] = sub(text, from, from)
      at = from + 1
    else
      at = from
      break
    end
    if anchored then break end
  end
  parts[#parts + 1] = sub(text, at)
  return concat(parts), count
end

local function load(read, name)
  local parts = {}
  while true do
    local part = read()
    if part == nil or part == "" then break end
    if type(part) ~= "string" then error("reader function must return a string") end
    parts[#parts + 1] = part
  end
  return loadstring(concat(parts), name or "=(load)")
end

local function wrap(call)
  local thread = create(call)
  return function(...) return resume_wrapped(thread, ...) end
end

-- These repeat a command that the host has postponed.
local function call(...) return redis.call(...) end
local function protected_call(...) return redis.pcall(...) end

return sort, foreach, foreachi, gmatch, gsub, load, wrap, call, protected_call
