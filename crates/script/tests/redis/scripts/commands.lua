return redis.call("SET", KEYS[1], ARGV[1])
---
redis.call("SET", KEYS[1], ARGV[1]) return redis.call("GET", KEYS[1])
---
return redis.call("GET", "missing")
---
return {redis.call("GET", "missing"), redis.call("GET", "missing") == false}
---
return redis.call("INCRBY", "n", 5) + 1
---
redis.call("SET", "n", 3.0) redis.call("SET", "m", 3.5) redis.call("SET", "o", 0.1) redis.call("SET", "p", 1e20) return redis.call("MGET", "n", "m", "o", "p")
---
local r = redis.call("SET", "k", "v") return {type(r), r.ok}
---
redis.call("SET", "k", "v") return redis.call("INCR", "k")
---
redis.call("SET", "k", "v") return redis.pcall("INCR", "k")
---
redis.call("SET", "k", "v") local e = redis.pcall("INCR", "k") return {type(e), e.err, tostring(e.ignore_error_stats_update)}
---
redis.call("SET", "k", "v") return {pcall(redis.call, "INCR", "k")}
---
redis.call("SET", "k", "v") local ok, e = pcall(function() return redis.call("INCR", "k") end) return {ok, type(e), e}
---
return redis.call()
---
return redis.call({})
---
return redis.call("SET", "a", nil)
---
return redis.call("RPUSH", "l", 1, 2, 3)
---
redis.call("RPUSH", "l", "a", "b", "c") return redis.call("LRANGE", "l", 0, -1)
---
redis.call("HSET", "h", "f", "v") return {redis.call("HGET", "h", "f"), redis.call("HEXISTS", "h", "x"), redis.call("HGETALL", "h")}
---
redis.call("ZADD", "z", 1.5, "a") return {redis.call("ZSCORE", "z", "a"), redis.call("ZRANGE", "z", 0, -1, "WITHSCORES")}
---
if redis.call("GET", KEYS[1]) == ARGV[1] then return redis.call("DEL", KEYS[1]) else return 0 end
---
redis.call("SET", KEYS[1], ARGV[1]) if redis.call("GET", KEYS[1]) == ARGV[1] then return redis.call("DEL", KEYS[1]) else return 0 end
---
local current = redis.call("INCR", KEYS[1]) if tonumber(current) == 1 then redis.call("PEXPIRE", KEYS[1], 1000) end return {current, redis.call("PTTL", KEYS[1]) > 0}
---
return redis.replicate_commands()
---
return redis.setresp(4)
---
return redis.log(1)
---
return redis.log(7, "x")
---
local t = {} for i, n in ipairs({19.99, 1 / 3, 1e-7, 2^62, -2^62, 2^62 + 2^10, 2^63, 1e23, -1 / 0}) do t[i] = redis.call("ECHO", n) end return t
---
return {double = 1.1}
---
return redis.log(redis.LOG_DEBUG, "x")
---
redis.setresp(3) return {true, false}
---
redis.setresp(3) return {double = 1.5}
---
return {double = 1.5}
---
return {map = {a = 1}}
---
return {set = {a = true}}
---
return {big_number = "123"}
---
return {verbatim_string = {format = "txt", string = "hi"}}
