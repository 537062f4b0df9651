# Sidekiq, with large jobs that carry their own digest.
require "digest/sha1"
require "sidekiq"

Redis.silence_deprecations = true

def digest_of(job, noise)
  Digest::SHA1.hexdigest("#{job} #{noise}")
end

class Task
  include Sidekiq::Worker

  def perform(job, noise, digest)
    raise "job #{job} is damaged" unless digest == digest_of(job, noise)
    File.write(ENV.fetch("JOURNAL"), "end #{job} #{ENV.fetch("PORT")}\n", mode: "a")
  end
end

if Sidekiq.server?
  Sidekiq.logger.level = Logger::WARN
else
  $stdin.each_line do |line|
    job = Integer(line)
    noise = [Random.bytes(Integer(ENV.fetch("NOISE_BYTES")))].pack("m0")
    Task.perform_async(job, noise, digest_of(job, noise))
  end
end
