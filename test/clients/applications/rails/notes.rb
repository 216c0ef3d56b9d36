# SPDX-License-Identifier: Apache-2.0
# notes.rb web PORT | work QUEUE: the Rails application of ../rails_test.go, or its Sidekiq worker.
require 'sidekiq/cli' if ARGV[0] == 'work'
require 'rails'
require 'action_controller/railtie'
require 'redis-actionpack'
require 'sidekiq'

$stdout.sync = true
Redis.silence_deprecations = true

REDIS_URL = "redis://:#{ENV.fetch('REDIS_PASSWORD')}@127.0.0.1:6379".freeze
# Debian's redis-rb 4 waits 5 seconds and then tries again. Its successor redis-client waits
# 1 second and does not try again, so the sessions and Sidekiq get these stricter defaults.
CLIENT_DEFAULTS = { timeout: 1, reconnect_attempts: 0 }.freeze

class Current < ActiveSupport::CurrentAttributes
  attribute :cache_error
end

class Notes < Rails::Application
  config.root = Dir.pwd
  config.eager_load = true
  config.secret_key_base = 'the same on both hosts'
  config.logger = Logger.new($stderr)
  config.log_level = :warn
  config.session_store :redis_store, servers: [{ url: "#{REDIS_URL}/0", namespace: 'session', **CLIENT_DEFAULTS }], expire_after: 3600
  # The cache waits 1 second by default. Rails treats an error as a miss, so keep the error for the controller.
  config.cache_store = :redis_cache_store, { url: "#{REDIS_URL}/1", error_handler: ->(exception:, **) { Current.cache_error = exception } }

  routes.append do
    get 'health', to: 'notes#health'
    post 'login', to: 'notes#log_in'
    get 'note', to: 'notes#show'
    post 'note', to: 'notes#update'
  end
end

class RecordNote
  include Sidekiq::Worker

  # @param note [String]
  # @return [void]
  def perform(note)
    $stdout.write("ran #{note}\n")
  end
end

class NotesController < ActionController::Base
  before_action(only: %i[show update]) { head :unauthorized unless session[:user] }
  after_action { raise Current.cache_error if Current.cache_error }

  # @return [void]
  def health
    redis = Redis.new(url: REDIS_URL, timeout: 3, reconnect_attempts: 0)
    render plain: redis.ping
  ensure
    redis&.close
  end

  # @return [void]
  def log_in
    return head :forbidden unless params[:password] == ENV.fetch('VISITOR_PASSWORD')

    reset_session
    session[:user] = params.require(:username)
    head :no_content
  end

  # @return [void]
  def show
    heading = Rails.cache.fetch("heading:#{session[:user]}") { "#{session[:user]}: " }
    render plain: "#{heading}#{session[:note]}"
  end

  # @return [void]
  def update
    session[:note] = params.require(:note)
    Rails.cache.delete("heading:#{session[:user]}")
    RecordNote.perform_async(session[:note])
    RecordNote.set(queue: 'backlog').perform_async(session[:note])
    head :no_content
  end
end

Sidekiq.logger.level = Logger::WARN
Sidekiq.configure_client { |config| config.redis = { url: "#{REDIS_URL}/0", **CLIENT_DEFAULTS } }
Sidekiq.configure_server { |config| config.redis = { url: "#{REDIS_URL}/0", **CLIENT_DEFAULTS } }
Notes.initialize!

if ARGV[0] == 'work'
  $LOADED_FEATURES << __FILE__ # Sidekiq requires this file
  Sidekiq::CLI.instance.parse(['-r', __FILE__, '-q', ARGV[1], '-c', ENV.fetch('SIDEKIQ_THREADS')])
  Sidekiq::CLI.instance.run
else
  require 'rack/handler/puma'
  Rack::Handler::Puma.run(Rails.application, Host: '0.0.0.0', Port: Integer(ARGV[1]), Silent: true)
end
