# SPDX-License-Identifier: Apache-2.0
# sidekiq.rb HOST produce|work: Sidekiq without retries. The producer ends when the file /run/done exists.
require 'sidekiq/cli'

class Record
  include Sidekiq::Worker
  sidekiq_options retry: false

  def perform(job)
    $stdout.write("ran #{job}\n")
  end
end

$LOADED_FEATURES << __FILE__ # Sidekiq requires this file
$stdout.sync = true
Redis.silence_deprecations = true
Sidekiq.logger = Sidekiq::Logger.new($stderr, level: Logger::WARN)
Sidekiq.redis = { reconnect_attempts: 0, size: 15 }
if ARGV[1] == 'work'
  Sidekiq::CLI.instance.parse(['-r', __FILE__])
  Sidekiq::CLI.instance.run
end
(1..).each do |n|
  break if File.exist?('/run/done')

  Record.perform_async("sidekiq-#{ARGV[0]}-#{n}")
  puts "accepted sidekiq-#{ARGV[0]}-#{n}"
  sleep 0.02
end
