# SPDX-License-Identifier: Apache-2.0
# A client of TestClientFailover, which describes the arguments and the dialogue.
require "sidekiq"
require "sidekiq/redis_connection"

_mode, key, password, *addresses = ARGV
sentinels = addresses.map { |a| {host: a.split(":")[0], port: a.split(":")[1].to_i} }
$stdout.sync = true
pool = nil
puts "ready"
$stdin.each_line do |line|
  mark, value = line.split
  if pool.nil? || value == "reconnect"
    pool = Sidekiq::RedisConnection.create(url: "redis://shop", sentinels: sentinels, role: :master, password: password, size: 1)
  end
  found = pool.with do |redis|
    redis.sadd(key, [value])
    redis.sismember(key, value)
  end
  puts "#{mark} #{found ? "ok" : "lost"}"
rescue => e
  puts "#{mark} #{e.inspect}"
end
