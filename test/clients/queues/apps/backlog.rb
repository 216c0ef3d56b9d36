# SPDX-License-Identifier: Apache-2.0
# backlog.rb produce FIRST COUNT [PER_SECOND] | work: Sidekiq jobs of 1 kB, see ../backlog_test.go.
require 'sidekiq/cli'

def filling(number) = format('%010d', number) * 85

class Numbered
  include Sidekiq::Worker

  def perform(number, text)
    $stdout.write(text == filling(number) ? "ran #{number}\n" : "damaged #{number}\n")
  end
end

$LOADED_FEATURES << __FILE__ # Sidekiq requires this file
$stdout.sync = true
Redis.silence_deprecations = true
Sidekiq.logger.level = Logger::WARN
if ARGV[0] == 'work'
  Sidekiq::CLI.instance.parse(['-r', __FILE__])
  Sidekiq::CLI.instance.run
end
first, count, rate = ARGV.drop(1).map(&:to_i)
(first...first + count).each_slice(500) do |numbers|
  Sidekiq::Client.push_bulk('class' => Numbered, 'args' => numbers.map { |n| [n, filling(n)] })
  sleep numbers.size.fdiv(rate) if rate
end
