# SPDX-License-Identifier: Apache-2.0
# clear.rb fill|clear: waiting and scheduled jobs of Sidekiq, see ../clearing_test.go.
require 'sidekiq/api'

Redis.silence_deprecations = true
Sidekiq.redis = { password: ENV.fetch('PASSWORD'), network_timeout: 120 }
if ARGV[0] == 'fill'
  jobs = { 'class' => 'Mail', 'args' => Array.new(500) { ['j' * 200] } }
  40.times do
    Sidekiq::Client.push_bulk(jobs)
    Sidekiq::Client.push_bulk(jobs.merge('at' => Time.now.to_f + 86_400))
  end
else
  Sidekiq::Queue.new.clear
  Sidekiq::ScheduledSet.new.clear
end
