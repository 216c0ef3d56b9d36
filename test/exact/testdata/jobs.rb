# SPDX-License-Identifier: Apache-2.0
# jobs.rb N: enqueues N jobs, then works. With ENQUEUE_FROM it only enqueues, from that number on.
require 'sidekiq/cli'

class Record
  include Sidekiq::Worker

  def perform(n)
    Sidekiq.redis { |conn| conn.rpush('done:sidekiq', n) }
  end
end

$LOADED_FEATURES << __FILE__ # Sidekiq requires this file
first = ENV['ENQUEUE_FROM'].to_i
ARGV[0].to_i.times { |n| Record.perform_async(first + n) }
exit if first > 0
Sidekiq::CLI.instance.parse(['-r', __FILE__, '-c', '2'])
Sidekiq::CLI.instance.run
