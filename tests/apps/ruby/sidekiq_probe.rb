# Sidekiq with its default settings. A round adds a job, and ends when the worker has run it. ../README.md describes the output.

require "set"
require "sidekiq"

Redis.silence_deprecations = true
DONE = "sidekiq.done".freeze
# A lost job holds its round up for this time.
WAIT_SECONDS = 5

class Task
  include Sidekiq::Worker

  def perform(job) = File.write(DONE, "#{job}\n", mode: "a")
end

def report(kind, text, time = Time.now) = $stdout.syswrite("#{kind} #{time.to_f} #{text}\n")

# Follows the jobs that the worker has run.
class Journal
  def initialize
    @file = File.open(DONE, "a+")
    @done = Set.new
  end

  def await(job, seconds)
    deadline = Time.now + seconds
    loop do
      @file.each_line { |line| report("doubled", "job #{line.to_i} ran twice") unless @done.add?(line.to_i) }
      return @done.include?(job) if @done.include?(job) || Time.now > deadline

      sleep 0.02
    end
  end
end

def run_rounds
  journal = Journal.new
  accepted = {}
  spawn("sidekiq", "-r", __FILE__, in: :close, out: :err)
  1.step do |job|
    break if IO.select([$stdin], nil, nil, 0.05)

    Task.perform_async(job)
    accepted[job] = Time.now
    report("ok", "") if journal.await(job, WAIT_SECONDS)
  rescue Redis::BaseError => error
    report("error", error.inspect)
  end
  accepted.each { |job, time| report("wrong", "job #{job} is lost", time) unless journal.await(job, 0) }
  $stdout.syswrite("end\n")
end

if Sidekiq.server?
  # The worker would only log an error, and go on.
  Sidekiq.error_handlers << ->(error, *) { File.write("sidekiq.out", "failed #{Time.now.to_f} worker: #{error.inspect}\n", mode: "a") }
else
  run_rounds
end
