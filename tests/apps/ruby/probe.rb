# Writes in a loop with Debian's redis-rb. ../pauses.py runs it.

require "redis"

$stdout.sync = true
sentinels = ENV.fetch("SENTINEL_PORTS").split(",").map { |port| { host: "127.0.0.1", port: port.to_i } }
client = Redis.new(url: "redis://mymaster", sentinels: sentinels)
loop do
  begin
    client.incr("probe")
    puts "wrote #{Time.now.to_f}"
  rescue Redis::BaseError => error
    puts error.inspect
  end
  sleep 0.01
end
