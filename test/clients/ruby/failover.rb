# SPDX-License-Identifier: Apache-2.0
# A client of TestClientFailover. The type failoverClient describes its behaviour.
require "sidekiq"
require "sidekiq/redis_connection"

_mode, key, password, *addresses = ARGV
sentinels = addresses.map { |a| {host: a.split(":")[0], port: a.split(":")[1].to_i} }
$stdout.sync = true
pool = Sidekiq::RedisConnection.create(url: "redis://shop", sentinels: sentinels, role: :master, password: password, size: 2)

def repeat(pool)
  (0..).each do |n|
    sleep 0.3
    pool.with { |redis| yield redis, n }
  rescue => e
    print "error #{e.inspect}\n"
  end
end

Thread.new do
  repeat(pool) { |redis| redis.subscribe(key) { |on| on.message { |_, text| print "message #{text}\n" } } }
end
repeat(pool) do |redis, n|
  redis.sadd(key, [n])
  print "acked #{n}\n"
  print "#{redis.sismember(key, n) ? "read" : "lost"} #{n}\n"
end
