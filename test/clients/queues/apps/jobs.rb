# SPDX-License-Identifier: Apache-2.0
# jobs.rb produce|work: Sidekiq, see ../queues_test.go.
require 'sidekiq/cli'

class Record
  include Sidekiq::Worker

  def perform(job)
    $stdout.write("ran #{job}\n")
  end
end

$LOADED_FEATURES << __FILE__ # Sidekiq requires this file
$stdout.sync = true
Redis.silence_deprecations = true
Sidekiq.logger.level = Logger::WARN
puts 'ready'
if ARGV[0] == 'work'
  Sidekiq::CLI.instance.parse(['-r', __FILE__])
  Sidekiq::CLI.instance.run
end
$stdin.each_line(chomp: true) do |job|
  Record.perform_async(job)
  puts "accepted #{job}"
rescue Redis::BaseError => e
  warn "#{job}: #{e.message}"
end
