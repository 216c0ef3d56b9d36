# SPDX-License-Identifier: Apache-2.0
# sidekiq.rb USER PASSWORD: enqueues each line of its input, and answers "done" or "failed ERROR". Its workers print
# "ran JOB", and "broken" when a connection ends during a fetch. It enqueues no job twice, and ends with its input.
require 'sidekiq/cli'

class Record
  include Sidekiq::Worker
  sidekiq_options retry: false

  def perform(job)
    $stdout.write("ran #{job}\n")
  end
end

# redis-rb repeats a blocking command after its connection has ended, so Sidekiq itself never sees that.
module ReportBrokenFetch
  def call(command, &)
    super
  rescue Redis::ConnectionError
    $stdout.write("broken\n") if command.first == :brpop
    raise
  end
end
Redis::Client.prepend(ReportBrokenFetch)

$LOADED_FEATURES << __FILE__ # Sidekiq requires this file
$stdout.sync = true
Redis.silence_deprecations = true
Sidekiq.logger = Sidekiq::Logger.new($stderr, level: Logger::ERROR)
options = { url: "redis://#{ARGV[0]}:#{ARGV[1]}@127.0.0.1", reconnect_attempts: 0, timeout: 120 }
Sidekiq.redis = options.merge(size: 12)

Thread.new do
  # The pool of the workers could hand out a connection that has been broken since an earlier fault.
  producer = Sidekiq::Client.new(ConnectionPool.new(size: 1) { Redis.new(options) })
  $stdin.each_line(chomp: true) do |job|
    producer.push('class' => Record, 'args' => [job])
    $stdout.write("done\n")
  rescue StandardError => e
    $stdout.write("failed #{e.class}: #{e.message}\n")
  end
ensure
  exit!
end
Sidekiq::CLI.instance.parse(['-r', __FILE__, '-c', '2', '-e', 'production'])
Sidekiq::CLI.instance.run
