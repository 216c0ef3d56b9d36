# SPDX-License-Identifier: Apache-2.0
# ruby main.rb PORT PORT [DRIVER ...]: see ../doc.go.

require 'logger'
require 'timeout'

PACKAGES = 'ruby-actioncable ruby-rack-attack ruby-redis-actionpack ruby-redis-namespace'.freeze
PORTS = ARGV.shift(2)

def both(database = 0)
  PORTS.map { |port| yield "redis://127.0.0.1:#{port}/#{database}" }
end

def check(what, got, want)
  puts "#{@current}\t#{what}: #{got.inspect}"
  raise "want #{want.inspect}" unless got == want
end

# Plays rounds in which both hosts act at once. A round returns the number of its winners.
def race(what, want, &round)
  totals = Array.new(ENV['RACE_ROUNDS'].to_i, &round).uniq.sort
  check "#{what} in a race", totals, [want] unless totals.empty?
end

def at_once(hosts, &act)
  hosts.map { |host| Thread.new(host, &act) }.map(&:value)
end

drivers = {}

drivers['rails-cache'] = lambda do
  a, b = both(1) { |url| ActiveSupport::Cache.lookup_store(:redis_cache_store, url: url, namespace: 'app', read_timeout: 60) }
  check 'computed once', [a.fetch('k', expires_in: 600) { 1 }, b.fetch('k') { 2 }], [1, 1]
  check 'unless_exist', b.write('k', 3, unless_exist: true), false
  check 'increment', [a, b].map { |host| host.increment('n', 1, expires_in: 600) }, [1, 2]
  race('writers with unless_exist', 1) { |i| at_once([a, b]) { |host| host.write("once/#{i}", 1, unless_exist: true) }.count(true) }
  race('distinct numbers', 2) { at_once([a, b]) { |host| host.increment('n') }.uniq.size }
  a.write_multi({ 'page/1' => 'one', 'user/1' => 'anna' })
  b.delete_matched('page/*')
  check 'delete_matched', a.read_multi('page/1', 'user/1'), { 'user/1' => 'anna' }
  a.clear
  check 'cleared', b.read('k'), nil
end

drivers['redis-store'] = lambda do
  require 'redis-store'
  a, b = both { |url| Redis::Store::Factory.create("#{url}/app") }
  a.set('cart', { book: 2 }, expire_after: 600)
  check 'hit', [b.get('cart'), b.ttl('cart') > 500], [{ book: 2 }, true]
  b.flushdb
  check 'cleared', a.get('cart'), nil
end

drivers['redis-actionpack'] = lambda do
  require 'action_dispatch'
  require 'redis-actionpack'
  visit = lambda do |env|
    session = env['rack.session']
    session.destroy if env['PATH_INFO'] == '/logout'
    [200, {}, [(session['visits'] = session['visits'].to_i + 1).to_s]]
  end
  a, b = both { |url| Rack::MockRequest.new(ActionDispatch::Cookies.new(ActionDispatch::Session::RedisStore.new(visit, servers: [url], expire_after: 600))) }
  env = { 'action_dispatch.cookies_same_site_protection' => proc { :lax } }
  env['HTTP_COOKIE'] = a.get('/', env.dup)['Set-Cookie'].split(';').first
  check 'second visit', b.get('/', env.dup).body, '2'
  b.get('/logout', env.dup)
  check 'visit after logout', a.get('/', env.dup).body, '1'
end

drivers['rack-attack'] = lambda do
  require 'rack/attack'
  # Windows are aligned to 1970; this one does not end during the test.
  Rack::Attack.throttle('login', limit: 3, period: Time.now.to_i + 3600) { 'anna' }
  app = Rack::MockRequest.new(Rack::Attack.new(->(_) { [200, {}, []] }))
  statuses = both { |url| Redis.new(url: url) }.cycle.first(5).map do |redis|
    Rack::Attack.cache.store = redis
    app.get('/').status
  end
  check 'admitted', statuses, [200, 200, 200, 429, 429]
end

drivers['redis-namespace'] = lambda do
  require 'redis-namespace'
  a, b = both { |url| Redis::Namespace.new(:app, redis: Redis.new(url: url)) }
  a.redis.set('outside', 1)
  a.zadd('scores', [[1, 'anna'], [2, 'bob']])
  b.zincrby('scores', 5, 'anna')
  check 'ranking', a.zrevrange('scores', 0, -1), %w[anna bob]
  check 'keys', b.scan_each.to_a, ['scores']
end

drivers['actioncable'] = lambda do
  require 'action_cable'
  require 'action_cable/subscription_adapter/redis'
  a, b = both do |url|
    config = ActionCable::Server::Configuration.new
    config.cable = { adapter: 'redis', url: url }.with_indifferent_access
    config.logger = Logger.new(nil)
    ActionCable::Server::Base.new(config: config).pubsub
  end
  events = Queue.new
  b.subscribe('room', ->(message) { events << message }, -> { events << :subscribed })
  check 'subscribed', events.pop, :subscribed
  a.broadcast('room', 'hello')
  check 'received', events.pop, 'hello'
  b.shutdown
end

(ARGV.empty? ? drivers.keys : ARGV).each do |name|
  @current = name
  require 'redis'
  require 'active_support/all'
  Redis.new(host: '127.0.0.1', port: PORTS[0]).flushall
  Timeout.timeout(120) { drivers.fetch(name).call }
  puts "#{name}\tok"
rescue LoadError => e
  puts "#{name}\tSKIP needs apt-get install #{PACKAGES} (#{e.message})"
rescue StandardError => e
  puts "#{name}\tFAIL #{e.message.inspect}"
end
