# Counts in a loop with Debian's redis-rb, beside the probes. ../README.md describes the variables and the output.

require "redis"

$stdout.sync = true
# Longer than the time in which a stopping node closes its connections.
LONG_SECONDS = 4
# From release 5, `subscribe` can raise the errors of the gem redis-client.
ERRORS = [Redis::BaseError, OpenSSL::SSL::SSLError, SystemCallError, *(RedisClient::Error if defined?(RedisClient))].freeze

def report(kind, text) = $stdout.write("#{kind} #{Time.now.to_f} #{text}\n")

def connect
  # From release 5, the default timeout is one second.
  return Redis.new(url: ENV["REDIS_URL"], **(Redis::VERSION.to_i < 5 ? {} : { timeout: 3 })) if ENV.fetch("ROUTE") == "sidecar"

  options = { ssl: true, ssl_params: { ca_file: ENV["CA_FILE"] }, timeout: 10, reconnect_attempts: 0 }
  if ENV.fetch("ROUTE") == "sentinel"
    nodes = ENV["REDIS_SENTINELS"].split(",").map { |node| { host: node.split(":").first, port: node.split(":").last.to_i } }
    Redis.new(url: "rediss://mymaster", sentinels: nodes, username: ENV["REDIS_USER"], password: ENV["REDIS_PASSWORD"], **options)
  else
    Redis.new(url: ENV["REDIS_URL"], **options)
  end
end

# Repeats a block in a thread, with its own client and the numbers of its rounds.
def probe(name)
  report("probe", name)
  client = connect
  Thread.new do
    1.step do |number|
      begin
        yield client, number
        report("passed", name)
      rescue *ERRORS => error
        report("failed", "#{name}: #{error.inspect}")
      end
      sleep 0.4
    end
  end
end

def start_probes
  heard = 0
  Thread.new do
    connect.subscribe("redis-rb:news") { |on| on.message { |_, message| heard = message.to_i } }
  rescue *ERRORS => error
    report("failed", "subscriber: #{error.inspect}")
    sleep 0.4
    retry
  end
  probe("subscriber") do |client, number|
    is_heard = 150.times.any? { client.publish("redis-rb:news", number) && sleep(0.1) && heard >= number }
    report("wrong", "the subscriber is deaf") unless is_heard
  end
  probe("pipeline") do |client, number|
    total = client.pipelined { |pipeline| 40.times { pipeline.incr(format("redis-rb:pipeline:%01000d", number)) } }.last
    report("doubled", "a pipeline of 40 counted to #{total}") if total != 40
  end
  other = connect
  probe("watch") do |client, number|
    client.watch("redis-rb:watched") do
      other.set("redis-rb:watched", number)
      sleep LONG_SECONDS
      report("wrong", "EXEC ran although the watched key had changed") if client.multi { |it| it.set("redis-rb:watched", 0) }
    end
  end
  probe("wait") { |client, _| client.blpop("redis-rb:empty", timeout: LONG_SECONDS) }
end

start_probes if ENV.key?("PROBES")
client = connect
until IO.select([$stdin], nil, nil, 0.05)
  begin
    report("ok", client.incr("redis-rb:count"))
  rescue *ERRORS => error
    report("error", error.inspect)
  end
end
$stdout.write("end\n")
exit!(0)
