return {string.byte("A"), string.byte("abc", -1), string.byte("abc", 1, 3), string.char(72, 105), string.len("a\0b")}
---
return {string.find("hello world", "o w"), string.find("hello", "l+"), string.find("a.b", ".", 1, true), string.find("abc", "b", -1), string.find("abc", "", 10), string.find("", "")}
---
return {string.find("key=value", "(%w+)=(%w+)"), string.match("key=value", "=(.*)"), string.match("2024-01-02", "(%d+)-(%d+)-(%d+)")}
---
return {string.match("  trim  ", "^%s*(.-)%s*$"), string.match("abc", "()b()"), string.match("f(a(b)c)d", "%b()"), string.match("THE (quick) fox", "%((%a+)%)")}
---
return {string.gsub("hello world", "o", "0"), string.gsub("abc", "%w", "%0%0"), string.gsub("abc", "", "-"), string.gsub("hello", "l", "L", 1), string.gsub("a b c", "(%w) (%w)", "%2 %1")}
---
return {string.gsub("$name is $age", "%$(%w+)", {name = "Bob", age = 42}), string.gsub("abc", "%w", function(c) if c == "b" then return "[" .. c .. "]" end end), string.gsub("abc", "b", function() return false end)}
---
return {string.gsub("hello world", "%w+", string.upper), string.gsub("abc def", "^%w+", "X"), string.gsub("aaa", "^a", "b"), string.gsub("abc", "b*", "x")}
---
return {string.gsub("THE (quick) fox", "%f[%a]%a+", "W"), string.gsub("a,b,,c", ",", ";"), string.gsub("x^2", "%^", "**"), string.gsub("[test]", "[%[%]]", "")}
---
return {string.rep("ab", 3), string.rep("x", 0), string.rep("x", -1), string.reverse("abc"), string.lower("ABC"), string.upper("abc"), ("x"):rep(3)}
---
return {string.sub("hello", 2, 4), string.sub("hello", -3), string.sub("hello", 2), string.sub("hello", 0), string.sub("hello", 10), string.sub("hello", -100, 2), string.sub("hello", 3, 2)}
---
return string.format("%d %5d %-5d| %05d %+d %i %u", 42, 42, 42, 42, 42, -7, 7)
---
return string.format("%s %10s|%-10s|%.2s %q", "a", "b", "c", "def", 'quo"te\n\\ \0 \r')
---
return string.format("%f %.2f %10.3f %e %.3e %g %g %g %G", 3.14159, 3.14159, 3.14159, 31415.9, 0.00012, 1e20, 0.1, 100000, 1e-10)
---
return string.format("%x %X %o %#x %c%c %%", 255, 255, 8, 255, 72, 105)
---
return {string.format("%5.1f|%-8.2f|%08.3f", -3.14159, 2.5, -1.5), string.format("%.0f %.0f %.0f", 0.5, 1.5, 2.5), string.format("%g", 123456789)}
---
return {string.format("%d", 3.99), string.format("%d", "10"), string.format("%s", 1.5), string.format("%.14g", 0.1), string.format("%.17g", 0.1), string.format("%5s%%", 50)}
---
return {table.concat({1, 2, 3}, ","), table.concat({"a", "b", "c"}, "-", 2), table.concat({"a", "b", "c"}, "-", 2, 3), table.concat({}), table.concat({1.5, "x"}, " ")}
---
local t = {1, 2, 3} table.insert(t, 4) table.insert(t, 1, 0) local r = table.remove(t) local s = table.remove(t, 1) return {r, s, #t, unpack(t)}
---
local t = {5, 2, 8, 1, 9, 3} table.sort(t) return t
---
local t = {5, 2, 8, 1, 9, 3} table.sort(t, function(a, b) return a > b end) return t
---
local t = {"banana", "apple", "Cherry", "10", "9"} table.sort(t) return t
---
local t = {} for i = 1, 40 do t[i] = {i * 7 % 5, i} end table.sort(t, function(a, b) return a[1] < b[1] end)
local r = {} for i = 1, 40 do r[i] = t[i][1] .. ":" .. t[i][2] end return r
---
local t = {3, 1, 2} return {table.maxn({1, 2, [10] = 3}), table.getn(t), table.remove({}) == nil, table.remove({1}, 5) == nil}
---
local r = {} table.foreach({a = 1}, function(k, v) r[#r + 1] = k .. v end) table.foreachi({5, 6}, function(i, v) r[#r + 1] = i .. v end) return r
---
return {math.floor(3.7), math.ceil(3.2), math.abs(-5), math.max(1, 5, 3), math.min(4, 2, 6), math.fmod(7, 3), math.sqrt(16), math.pow(2, 8)}
---
return {tostring(math.pi), tostring(math.huge), tostring(-math.huge), tostring(math.sin(1)), tostring(math.log(10)), tostring(math.exp(1)), tostring(math.atan2(1, 2))}
---
return {math.modf(3.7), math.modf(-3.7), math.frexp(8), math.ldexp(0.5, 4), math.log10(1000), math.rad(180) == math.pi, math.deg(math.pi), math.mod(7, 4)}
---
math.randomseed(5) local t = {} for i = 1, 10 do t[i] = math.random(1000) end t[11] = tostring(math.random()) t[12] = math.random(5, 10) return t
---
return {tonumber("10"), tonumber("0x1F"), tonumber("  5  "), tonumber("5x") == nil, tonumber("ff", 16), tonumber("777", 8), tonumber("zz", 36), tonumber(""), tonumber("1e3"), tonumber({}) == nil}
---
return {tostring(nil), tostring(true), tostring(12), tostring("x"), tostring(1.50)}
---
return {select("#"), select("#", nil, nil), select(-1, 1, 2, 3), select(2, "a", "b")}
---
return {rawequal("a", "a"), rawequal({}, {}), rawget({5}, 1), #rawset({}, 1, 2), next({}) == nil, type(next)}
---
return {pcall(function() return 1, 2 end)}
---
return {pcall(function() error("x") end)}
---
return {pcall(function() error("x", 0) end)}
---
return {pcall(function() error() end)}
---
return {pcall(error, "plain")}
---
return {pcall(function() local x = nil; return x.y end)}
---
return {xpcall(function() error("x") end, function(m) return "handled " .. m end)}
---
return {xpcall(function() return 5 end, function(m) return m end)}
---
return {pcall(pcall, error, "e")}
---
return {pcall(string.rep)}
---
return {pcall(function() string.rep() end)}
---
return {pcall(function() ("x"):rep({}) end)}
---
return {select(2, pcall(function() return {} + 1 end)), select(2, pcall(function() return 1 < "2" end)), select(2, pcall(function() return {} < {} end)), select(2, pcall(function() return #nil end))}
---
local ok, e = pcall(function() local t = setmetatable({}, {__index = function(t, k) error("no " .. k) end}) return t.foo end) return e
---
return {assert(1, "no"), assert("x")}
---
return {pcall(assert, false)}
---
return {pcall(assert, nil, "custom")}
---
return {loadstring("return 1 + 1")(), loadstring("syntax error here") == nil, select(2, loadstring("x ="))}
---
return {select(2, loadstring("return +", "=chunk")), select(2, loadstring("a\nb c", "@file.lua")), select(2, loadstring("for", "some long source text that is cut somewhere in the middle of it all"))}
---
local i = 0 local f = load(function() i = i + 1 return ({"return ", "4", "2"})[i] end) return f()
---
return {unpack({1, 2, 3}), unpack({1, 2, 3}, 2), unpack({}, 1, 0) == nil}
---
return getmetatable("").__index == string and getmetatable(setmetatable({}, {__metatable = "locked"}))
---
return {pcall(setmetatable, setmetatable({}, {__metatable = 1}), {})}
---
return tostring(setmetatable({}, {__tostring = function() return "custom" end}))
---
return collectgarbage("count") > 0 and collectgarbage()
---
return {bit.band(0xff, 0x0f), bit.bor(1, 2, 4), bit.bxor(5, 1), bit.bnot(0), bit.lshift(1, 31), bit.rshift(-1, 28), bit.arshift(-16, 2), bit.rol(0x12345678, 8), bit.ror(0x12345678, 8), bit.bswap(0x12345678)}
---
return {bit.tohex(255), bit.tohex(255, 4), bit.tohex(-1, -8), bit.tohex(0x12345678, 2), bit.tobit(0xffffffff), bit.tobit(2^32 + 5), bit.tobit(1.5), bit.tobit(2.5)}
---
return {redis.sha1hex(""), redis.sha1hex("hello"), redis.sha1hex(12)}
---
return {redis.REDIS_VERSION, redis.REDIS_VERSION_NUM, redis.LOG_WARNING, redis.REPL_ALL, _VERSION}
---
local t = {} for k in pairs(redis) do if k ~= "SERVER_NAME" then t[#t + 1] = k end end table.sort(t) return t
---
local t = {} for _, l in ipairs({"string", "table", "math", "cjson", "cmsgpack", "struct", "bit", "coroutine"}) do for k, v in pairs(_G[l]) do t[#t + 1] = l .. "." .. k .. type(v) end end table.sort(t) return t
---
local t = {} for k, v in pairs(_G) do if k ~= "__redis__err__handler" and k ~= "server" then t[#t + 1] = k .. type(v) end end table.sort(t) return t
---
return string.format("%s %s", 1, 2, 3)
---
return {("x"):byte(), ("abc"):len(), ("%d"):format(5), #("abc"):rep(100)}
---
return {string.find("a\nb", "a.b"), string.find("a\0b", "%z"), string.match("0x1F", "^0[xX](%x+)$"), string.match("[[x]]", "%[%[(.-)%]%]")}
---
return {string.gsub("abc", ".", {a = 1, b = true})}
---
local s = string.gsub("abc=1, def=2", "(%w+)=(%w+)", "%2=%1") return s
---
return {string.match("hello", "h(.)l(.)"), string.match("aaa", "a-"), string.match("aaab", "a-b"), string.match("x", "y?x"), string.match("key", "[^%s]+"), string.match("a-b", "[a%-]+"), string.match("]", "[]]")}
---
return {string.find("abcabc", "c", 4), string.find("abc", "[a-b]+"), string.find("abc", "(a)(b)(c)"), string.match("aXb", "%u"), string.match("a1b2", "%d", 3)}
