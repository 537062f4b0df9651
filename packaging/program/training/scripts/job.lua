-- Stores a job as a queue library does, and returns its fields.
local trip = cjson.decode(ARGV[1])
local names, km = {}, 0
for index, leg in ipairs(trip.legs) do
  km = km + leg.km
  table.insert(names, string.format("%d:%s", index, leg.to:upper():sub(1, 5)))
end
table.sort(names)
trip.views = trip.views + 1
local options = cmsgpack.unpack(cmsgpack.pack({ attempts = 3, km = km }))
local fields = { "data", cjson.encode(trip), "route", table.concat(names, ",") }
for name, value in pairs(options) do
  fields[#fields + 1] = name
  fields[#fields + 1] = value
end
redis.call("HSET", KEYS[1], unpack(fields))
local tries = redis.pcall("HINCRBY", KEYS[1], "tries", 1)
return { tries, string.match(KEYS[1], "(%d+)$") .. "/" .. km, redis.call("HMGET", KEYS[1], "km", "route") }
