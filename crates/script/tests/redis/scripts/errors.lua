error("boom")
---
error("boom", 0)
---
error("boom", 2)
---
error({err = "CODE message"})
---
error({err = "plain"})
---
error(5)
---
error()
---
local function f() error("deep") end
f()
---
local function f() error("deep", 2) end

f()
---
return x
---
x = 1
---
return _G.y
---
_G.y = 5
---
string.foo = 1
---
redis.call = nil
---
getmetatable("").__index = nil
---
setmetatable(_G, nil)
---
rawset(_G, "x", 1)
---
table.insert(string, 1)
---
return nil + 1
---
local t return t.x
---
local t = {} return t.x.y
---
local t = {} return t.x.y.z
---
local t = {} t.x.y = 1
---
local t = {} return t[1].y
---
local t = {} return t[nil]
---
local t = {} t[nil] = 1
---
local t = {} t[0/0] = 1
---
local t = {} t.foo()
---
local t = {} t:foo()
---
local f f()
---
foo()
---
("x")()
---
local a = {} return a + 1
---
local a = {} return 1 + a
---
local a = "x" return a + 1
---
local t = {} return t.a + 1
---
local t = {a = "x"} return -t.a
---
return {} .. "x"
---
return "x" .. nil
---
local a, b = "x" return a .. b
---
local t = {} return "a" .. t.b .. "c"
---
return #5
---
local n return #n
---
return {} < {}
---
return 1 < "x"
---
return nil > 1
---
return {} <= 1
---
return function() end < function() end
---
for i = "x", 2 do end
---
for i = 1, {} do end
---
for i = 1, 2, "y" do end
---
for k in 5 do end
---
for k in nil do end
---
return ("x"):nope()
---
string.rep()
---
string.rep("x")
---
string.rep("x", "y")
---
local r = string.rep r({}, 1)
---
math.floor("x")
---
table.concat({1, {}, 3})
---
table.concat({1, 2}, ",", 1, 3)
---
table.insert(nil, 1)
---
table.insert({}, 1, 2, 3)
---
table.insert({})
---
table.sort({3, "a", 1})
---
table.sort({3, 2, 1, 5, 4}, function() return true end)
---
table.sort(5)
---
setmetatable(1, {})
---
setmetatable({}, 1)
---
tonumber()
---
tonumber("1", 99)
---
tostring()
---
select(0)
---
ipairs()
---
pairs(nil)
---
next({}, "nokey")
---
unpack()
---
unpack({}, 1, 1e8)
---
string.format("%d", "x")
---
string.format("%d")
---
string.format("%y", 1)
---
string.format("%", 1)
---
string.format("%123d", 1)
---
string.char(256)
---
string.find("a", "[a")
---
string.find("a", "%")
---
string.find("a", "(a")
---
string.find("a", "a)")
---
string.gsub("a", "a", "%2")
---
string.gsub("a", "a")
---
string.gsub("a", "a", function() return {} end)
---
string.match("a", "%1")
---
math.random(0)
---
math.random(5, 1)
---
coroutine.create(1)
---
coroutine.wrap(function() error("in wrap") end)()
---
local f = coroutine.wrap(function() end) f() f()
---
coroutine.yield()
---
return foo bar
---
return (
---
if x then
---
if x then return 1


---
for i = 1 do end
---
local function end
---
x = = 1
---
return "unfinished
---
return [[unfinished
---
--[[ unfinished
---
return 5x
---
break
---
return 1 return 2
---
x.y:z = 1
---
f() = 1
---
local t = {1, 2
---
return 'a\300b'
---
goto done
---
return ...
---
local function f() return ... end
---
f
(1)
---
return @
---
return a.1
---
a b
---
local x = 1 +
---
return {
  a = 1
  b = 2
}
---
return tostring(nil) .. nil
---
local t = setmetatable({}, {__index = function(t, k) return k.x.y end}) return t[{}]
---
local function f(x) return x.a.b end
return f({})
---
return (nil).x
---
local a = {b = {}} a.b.c.d = 1
---
local a = {b = {}} a.b.c()
---
local a = {b = {}} a.b:c()
---
error(setmetatable({}, {__tostring = function() return "obj" end}) and "y")
---
return redis.error_reply("FOO bar")
---
return redis.error_reply("bar")
---
return redis.error_reply(1)
---
return redis.status_reply("GOOD")
---
return redis.status_reply()
---
return {err = "a\r\nb"}
---
return {ok = "a\r\nb"}
---
return {ok = 1}
---
return {err = 1, 5}
