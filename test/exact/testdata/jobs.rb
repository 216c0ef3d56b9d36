# SPDX-License-Identifier: Apache-2.0
# jobs.rb N: enqueues N jobs, then works.
require 'sidekiq/cli'

class Record
  include Sidekiq::Worker

  def perform(n)
    Sidekiq.redis { |conn| conn.rpush('done:sidekiq', n) }
  end
end

$LOADED_FEATURES << __FILE__ # Sidekiq requires this file
ARGV[0].to_i.times { |n| Record.perform_async(n) }
Sidekiq::CLI.instance.parse(['-r', __FILE__, '-c', '2'])
Sidekiq::CLI.instance.run
