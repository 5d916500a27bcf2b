# frozen_string_literal: true

require 'fanfare'

# Lets the conformance tests use the library (clients/conformance/README.md).
class Driver
  def connect(as:, urls:, key: nil, tokens: nil, patience: 30_000, **)
    token = -> { (tokens.one? ? tokens.first : tokens.shift).tap { |text| raise 'no token' if text == 'throw' } }
    @client = Fanfare::Client.new(urls, key:, token: tokens && token, timeout: patience / 1000.0)
    say(as, :status)
  end

  def subscribe(as:, topic:, from: nil, cursors: false, slow: 0, throws: :never)
    on_ready = ->(head) { say(as, :ready, head:) }
    on_gap = ->(gap) { say(as, :gap, **gap.to_h) }
    on_cursor = ->(cursor) { say(as, :cursor, cursor:) if cursors }
    @client.subscribe(topic, from:, on_ready:, on_gap:, on_cursor:) do |message|
      bytes = message.content_type.match?(/json|text/) ? {} : { data: nil, data_base64: [message.data].pack('m0') }
      say(as, :message, **message.to_h, **bytes)
      sleep(slow / 1000.0)
      raise ArgumentError, 'the handler failed' if message.data == throws
    end
    say(as, :done)
  end

  def publish(as:, topic:, data: nil, data_base64: nil, **options)
    say(as, :acked, **@client.publish(topic, data_base64&.unpack1('m') || data, **options).to_h)
  end

  def state(as:, topic:, set:)
    state = @client.state(topic)
    say(as, :state, cursor: state.cursor, position: state.position(set))
  end

  def grant(as:, secret:, subject:, rights:)
    say(as, :granted, token: Fanfare.grant(secret, subject, ttl: 3600, **rights), segment: Fanfare.segment(subject))
  end

  def run(command, failed)
    public_send(command[:do], as: command[:as], **command.except(:do, :as))
  rescue Fanfare::Failure => e
    say(command[:as], failed, code: e.code, outcome: e.outcome, detail: e.detail, key: e.key, position: e.position)
  rescue ArgumentError => e
    say(command[:as], failed, code: 'thrown', detail: e.message)
  end

  def say(as, saw, **fields) = $stdout.write("#{JSON.generate({ saw:, as:, **fields }, max_nesting: false)}\n")
end

$stdout.sync = true
driver = Driver.new
subscriptions = {}
$stdin.binmode.each_line do |line|
  case (command = JSON.parse(line, symbolize_names: true, max_nesting: false))
  in { do: 'subscribe', as: } then subscriptions[as] = Thread.new { driver.run(command, :done) }
  in { do: 'close', as: } then driver.say(as, :done) if subscriptions[as].kill.join
  in { do: 'close' } then break
  else driver.run(command, :failed)
  end
end
driver.say(nil, :closed)
