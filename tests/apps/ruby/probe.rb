# Counts in a loop with Debian's redis-rb. ../README.md describes the variables and the output.

require "redis"

$stdout.sync = true
nodes = ENV.fetch("ADDRESSES").split(",").map { |address| { host: "127.0.0.1", port: address.split(":").last.to_i } }
if ENV.fetch("ROUTE") == "sentinel"
  client = Redis.new(url: "redis://mymaster", sentinels: nodes, read_timeout: 10)
else
  client = Redis.new(nodes.first)
end
until IO.select([$stdin], nil, nil, 0.02)
  begin
    count = client.incr("redis-rb")
    puts "ok #{Time.now.to_f} #{count}"
  rescue Redis::BaseError => error
    puts "error #{Time.now.to_f} #{error.inspect}"
  end
end
puts "end"
