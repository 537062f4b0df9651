#!lua name=training
redis.register_function("visit", function(keys, arguments)
  return redis.call("HINCRBY", keys[1], arguments[1], 1)
end)
