# Sidekiq. It takes the address of its node from REDIS_URL.
require "sidekiq"

Redis.silence_deprecations = true

def record(kind, job)
  File.write(ENV.fetch("JOURNAL"), "#{kind} #{job} #{ENV.fetch("PORT")}\n", mode: "a")
end

class Task
  include Sidekiq::Worker

  def perform(job)
    record("begin", job)
    sleep Integer(ENV.fetch("JOB_MILLISECONDS", 5)) / 1000.0
    record("end", job)
  end
end

unless Sidekiq.server?
  record("ready", 0)
  queues = ENV.fetch("QUEUES", "default").split
  $stdin.each_line do |line|
    job = Integer(line)
    Task.set(queue: queues[job % queues.size]).perform_async(job)
  end
end
