-- Admits a request if the last second has had fewer than ARGV[1].
local clock = redis.call("TIME")
local now = tonumber(clock[1]) + tonumber(clock[2]) / 1e6
redis.call("ZREMRANGEBYSCORE", KEYS[1], "-inf", now - 1)
local room = math.max(0, tonumber(ARGV[1]) - redis.call("ZCARD", KEYS[1]))
if room > 0 then
  redis.call("ZADD", KEYS[1], now, ARGV[2])
  redis.call("EXPIRE", KEYS[1], math.ceil(now % 5) + 1)
end
return { room, tostring(now) }
