return 1
---
return {1, 2.9, "three", true, false, 4}
---
return {1, nil, 3}
---
return KEYS[1] .. KEYS[2] .. ARGV[1] .. ARGV[2] + 1
---
local a, b, c = (function() return 1, 2, 3 end)() return {a, b, c}
---
local function f(...) return select('#', ...), ... end return {f(1, nil, 3, nil)}
---
local function f(a, b, ...) local t = {...} return #t, a, b, t[1], t[2] end return {f(1, 2, 3, 4)}
---
local t = {} for i = 10, 1, -3 do t[#t + 1] = i end return t
---
local t = {} for i = 1, 3 do t[i] = function() return i end end return {t[1](), t[2](), t[3]()}
---
local x = 0 local function add() x = x + 1 return x end add() add() return {add(), x}
---
local t = {} local i = 1 while true do local j = i t[i] = function() j = j + 1 return j end i = i + 1 if i > 3 then break end end
return {t[1](), t[1](), t[2](), t[3]()}
---
local i = 0 repeat local j = i i = i + 1 until j >= 4 return i
---
local fs = {} local i = 0 repeat local j = i fs[#fs + 1] = function() return j end i = i + 1 until j >= 2 return {fs[1](), fs[2](), fs[3]()}
---
return {1 and 2, nil and 2, false or 3, nil or false, 1 or error("x"), not nil and 5}
---
local a = 5 return {a > 3 and "big" or "small", a < 3 and "small" or "big", (a == 5) and 1, a ~= 5 or 2}
---
local function t() return true end local function f() return false end
return {t() and f() or 7, (t() or f()) and 8, not (t() and f()) and 9, (f() or t()) and (t() and 10) or 11}
---
return {1 < 2, 1 <= 1, 2 > 3, "a" < "b", "a" < "B", "" < "a", "a\0b" < "a\0c", 1 == 1.0, "1" == 1}
---
return {2 ^ 10, 7 % 3, -7 % 3, 7 % -3, 7 / 2 * 2, 2 ^ 3 ^ 2, -2 ^ 2, 10 - 2 - 3}
---
return {"10" + 5, "0x10" + 0, "3" * "4", 10 .. 20, "a" .. 1 .. "b" .. 2.5}
---
return #"hello" + #{1, 2, 3} + #{n = 1}
---
local t = {1, 2, 3, nil, 5} return #t
---
local t = {1, 2, 3, nil, 5, nil} return #t
---
local t = {} t[1] = 1 t[2] = 2 t[4] = 4 return #t
---
local t = {n = 1, [1] = "a", "b", [2] = "c", "d"} return {t[1], t[2], #t}
---
local t = {f = function(self, x) return self.v + x end, v = 10} return t:f(5)
---
local t = {a = {b = {c = {"deep"}}}} return t.a.b["c"][1]
---
local mt = {__index = function(t, k) return k .. "!" end} local t = setmetatable({}, mt) return {t.x, t["y"], rawget(t, "x")}
---
local base = {greet = function() return "hi" end} local t = setmetatable({}, {__index = setmetatable({}, {__index = base})}) return t.greet()
---
local log = {} local t = setmetatable({}, {__newindex = function(t, k, v) log[#log + 1] = k rawset(t, k, v) end}) t.a = 1 t.a = 2 t.b = 3 return log
---
local mt = {} mt.__add = function(a, b) return "add" end mt.__concat = function(a, b) return "cat" end mt.__eq = function() return true end
mt.__lt = function() return true end mt.__le = function() return false end mt.__unm = function() return "neg" end mt.__call = function(self, x) return x end
local a, b = setmetatable({}, mt), setmetatable({}, mt)
return {a + 1, 1 + a, a .. "x", "x" .. a, 1 .. a .. 2, a == b, a ~= b, a < b, a <= b, a > b, -a, a(42)}
---
local mt = {__lt = function(a, b) return a.v < b.v end} local function n(v) return setmetatable({v = v}, mt) end
return {n(1) < n(2), n(1) <= n(2), n(2) <= n(1), n(1) >= n(2), n(1) > n(2)}
---
local t = setmetatable({}, {__len = function() return 42 end}) return #t
---
local a, b = 1, 2 a, b = b, a return {a, b}
---
local i, t = 1, {} i, t[i] = i + 1, 20 return {i, t[1], t[2]}
---
local t = {1, 2} local i = 1 t[i], i = 9, 2 return {t[1], t[2], i}
---
local a a = {a} return #a
---
local a = 3 a = a and a + 1 or a return a
---
local s = 0 for k, v in pairs({10, 20, 30, x = 5}) do s = s + v end return s
---
local s = {} for i, v in ipairs({"a", "b", nil, "c"}) do s[#s + 1] = i .. v end return s
---
local t = {} for w in ("one two three"):gmatch("%a+") do t[#t + 1] = w end return t
---
local t = {} for k in pairs({z = 1, y = 2, x = 3, w = 4, v = 5, u = 6, t = 7, s = 8}) do t[#t + 1] = k end return t
---
local t, k = {}, {} for i = 1, 100 do t["key" .. i] = i end for i in pairs(t) do k[#k + 1] = i end return k
---
local t, k = {}, {} for i = 1, 60 do t[i * 7 % 61] = i t["s" .. i] = i end for i = 1, 60, 3 do t["s" .. i] = nil t[i] = nil end
t.new = 1 t[100] = 2 for i in pairs(t) do k[#k + 1] = tostring(i) end return k
---
local t, k = {[1.5] = 1, [-3] = 2, [true] = 3, [1e15] = 4, [2^53] = 5, a = 6, [0] = 7}, {} for i in pairs(t) do k[#k + 1] = tostring(i) end return k
---
local t, k = {a = 1, b = 2, c = 3, 1, 2, 3, d = 4}, {} t.e = 5 t[4] = 4 t[6] = 6 for i, v in pairs(t) do k[#k + 1] = i .. "=" .. v end return k
---
local function f(n) if n == 0 then return "end" end return f(n - 1) end return f(100000)
---
local function fib(n) if n < 2 then return n end return fib(n - 1) + fib(n - 2) end return fib(15)
---
local function f(...) local a, b = ... return a, b end return {f(1)}
---
local t = {(function() return 1, 2, 3 end)()} return #t
---
local t = {(function() return 1, 2, 3 end)(), 10} return #t
---
local t = {((function() return 1, 2, 3 end)())} return #t
---
return (function(...) return select(2, ...) end)("a", "b", "c")
---
return {[[
long
string]], [==[a]]b]==], "a\065\10b", 'it''s', "tab\tend"}
---
return "a\
b" .. "\z"
---
-- a comment
--[[ a long
comment ]] return --[==[ another ]==] 5
---
local t = {1, 2, 3; 4, 5, [10] = 10,} return #t
---
do local x = 1 end local x x = 2 do local x = 3 end return x
---
local a <= 5
---
return 0x10, 1e2, .5, 3.
---
if ARGV[1] == "two" then return 2 elseif ARGV[1] == "one" then return 1 else return 0 end
---
for i = 1, 10 do if i == 5 then return i end end
---
local t = {} for i = 3, 1 do t[1] = i end for i = 1, 0.5, -0.25 do t[#t + 1] = i * 100 end return t
---
local co = coroutine.create(function(a, b) local c = coroutine.yield(a + b) local d, e = coroutine.yield(c * 2) return d + e end)
local t = {} t[1] = select(2, coroutine.resume(co, 1, 2)) t[2] = select(2, coroutine.resume(co, 10)) t[3] = select(2, coroutine.resume(co, 3, 4))
t[4] = coroutine.status(co) t[5] = select(2, coroutine.resume(co)) return t
---
local f = coroutine.wrap(function() for i = 1, 3 do coroutine.yield(i) end end) return {f(), f(), f()}
---
local co = coroutine.create(function() error("inside") end) return {select(2, coroutine.resume(co))}
---
local co = coroutine.create(function() error({code = 7}) end) local ok, e = coroutine.resume(co) return e.code
---
return {coroutine.resume(coroutine.running() or coroutine.create(function() return coroutine.status(coroutine.running()) end))}
---
local t = {} t[1], t[2], t[3] = (function() return 1, 2 end)() return {t[1], t[2], t[3] == nil}
---
local function v(...) return ... end return {v(), v(1), (v(1, 2)), v(3, 4)}
---
local s = "" for i = 1, 300 do s = s .. i end return #s
---
local a = {} for i = 1, 120 do a[i] = i end return {unpack(a, 118)}
---
return {1,2,3,4,5,6,7,8,9,10,11,12,13,14,15,16,17,18,19,20,21,22,23,24,25,26,27,28,29,30,31,32,33,34,35,36,37,38,39,40,41,42,43,44,45,46,47,48,49,50,51,52,53}
---
local x <const> = 1
---
local t = {10, 20, 30} t[2] = nil return {#t, next(t), next(t, 1)}
---
return type(nil) .. type(1) .. type("") .. type({}) .. type(type) .. type(function() end) .. type(true) .. type(cjson.null)
---
local a = 1; local b = 2; return a + b;
---
return tostring(1e15) .. " " .. tostring(2^63) .. " " .. 1e14 .. " " .. 123456.789 .. " " .. 100 .. " " .. -0.5 .. " " .. 1e300 * 1e10
---
local t = {} t.x, t.y = 1 return {t.x, t.y == nil}
---
local function outer() local x = 1 local function inner() x = x + 1 return x end return inner, function() return x end end
local inc, get = outer() inc() inc() return get()
---
local t = {} for i = 1, 5 do local x = i * 2 if x == 6 then break end t[i] = function() return x end end return {t[1](), t[2](), #t}
---
return not 1 == 2
---
return "5" * 2 .. "x"
---
local a = "x" local b = a .. a .. a return b .. #b
---
local function f(...) return arg end
return {f(1, 2), f(1, nil, 3).n, #f(), f(nil, nil).n}
---
local function f(a, ...) local n = select('#', ...) return n, arg end
local n, t = f(1, 2, 3)
return {n, type(t)}
---
local function f(a, ...) return function() arg[1] = arg[1] + 1 return arg[1] end end
local g = f(1, 5)
return {g(), g(), #arg}
---
local function f(arg, ...) return arg end
return type(f(3, 4))
---
local t, r = {}, {} for i = 1, 12 do t[string.rep('ab', 30) .. i .. 'x'] = i end
for k, v in pairs(t) do r[#r + 1] = v end return r
---
return {pcall(tostring, setmetatable({}, {__tostring = tostring}))}
