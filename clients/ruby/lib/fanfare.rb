# frozen_string_literal: true

require 'json'
require 'net/http'
require 'openssl'
require 'securerandom'
require 'time'

# Publishes to and subscribes to a fanfare cluster, reads the state of topics, and signs tokens.
module Fanfare
  ATTEMPT_SECONDS = 10 # Twice the time in which a node responds.
  POLL_SECONDS = 25 # Below the idle timeout of common proxies.
  MAX_RENEWALS = 3 # More new tokens in a row would be rejected too.
  HEADER = /\A[ -~]*\z/
  START = /\A([a-z]{1,12}(:.*)?|\d+-\d+)\z/
  PATTERN = /\A(?=[!-~]{1,255}\z)((\*|[^*>.]+)\.)*(\*|>|[^*>.]+)\z/
  RIGHTS = %i[subscribe publish history presence delete author].freeze

  # An error that remains after all safe retries. The +outcome+ of a publish is +:not_placed+ or +:unknown+, and that
  # of other calls +:none+. With idempotency_mismatch, +position+ is that of the message that has the +key+.
  class Failure < StandardError
    attr_reader :code, :outcome, :detail, :key, :position

    def initialize(code, outcome, detail, key: nil, position: nil)
      super("#{code}: #{detail}")
      @code = code
      @outcome = outcome
      @detail = detail
      @key = key
      @position = position
    end
  end

  # Confirms that a message is stored. It is a +duplicate+ if its key was published before.
  Ack = Struct.new(:position, :reached, :duplicate)

  # The messages after +from+, up to +to+, are gone. A gap of a whole pattern has no topic and no positions.
  Gap = Struct.new(:topic, :reason, :from, :to, :missed)

  # A message of a topic. Its +data+ is parsed JSON, text or a binary string, depending on its content type.
  Message = Struct.new(:data, :time, :tags, :topic, :position, :content_type, :event, :by, :end, :set, :unset) do
    def self.parse(item)
      data = item.key?('data_base64') ? item['data_base64'].unpack1('m') : item['data']
      rest = item.values_at('topic', 'position', 'content_type', 'event', 'by', 'end', 'set', 'unset')
      new(data, Time.iso8601(item['time']), item.fetch('tags', {}), *rest)
    end
  end

  # The +values+ of a topic by name. Subscribe from +cursor+ to get every later change.
  class State
    attr_reader :values, :head, :cursor, :end

    def initialize(json)
      @values = json['items'].to_h { |item| [item['set'], Message.parse(item)] }
      @head, @cursor, @end = json.values_at('head', 'cursor', 'end')
    end

    # Returns what +expect_value+ needs to replace this value, or to create it if it is missing.
    def position(name) = values[name.to_s]&.position || '0-0'
  end

  class << self
    # Signs a token for +ttl+ seconds, with the secret that the nodes have as FANFARE_AUTH__SECRET.
    #
    #   Fanfare.grant(secret, id, subscribe: ["user.#{Fanfare.segment(id)}.>"])
    def grant(secret, subject, ttl: 900, **rights)
      key = secret.to_s.b.delete_prefix("\uFEFF".b).strip
      check_grant(key, subject.to_s, ttl)
      rights.compact.each { |name, value| check_right(name, value) }
      now = Time.now.to_i
      claims = { sub: subject.to_s, iat: now, exp: now + ttl.to_i, fanfare: rights.compact }
      body = [{ alg: 'HS256', typ: 'JWT' }, claims].map { |part| base64(JSON.generate(part)) }.join('.')
      "#{body}.#{base64(OpenSSL::HMAC.digest('SHA256', key, body))}"
    end

    # Escapes an id as one segment of a topic, so that a user named "*" cannot read everything.
    def segment(id) = id.to_s.b.gsub(/[^!-~]|[.*>%]/) { |byte| format('%%%02X', byte.ord) }.encode('UTF-8')

    private

    def base64(bytes) = [bytes].pack('m0').tr('+/', '-_').delete('=')

    def check_grant(key, subject, ttl)
      raise ArgumentError, 'the secret must have at least 32 bytes' if key.bytesize < 32
      raise ArgumentError, 'the ttl must be at least a second' if ttl.to_i < 1
      return if subject.bytesize.between?(1, 128) && !subject.start_with?('$')

      raise ArgumentError, 'the subject must have 1 to 128 bytes, and not begin with $'
    end

    def check_right(name, value)
      return if name == :member_data || (name == :admin && [true, false].include?(value))
      unless RIGHTS.include?(name) && value.is_a?(Array)
        raise ArgumentError, "#{name}: give a right such as subscribe, with a list of patterns"
      end

      invalid = value.grep_v(PATTERN)
      raise ArgumentError, "#{invalid.first.inspect} is not a pattern: put ids through segment" unless invalid.empty?
    end
  end

  # A client of one cluster. Threads and forked processes can share it.
  class Client
    # +urls+:: the nodes, or their load balancer
    # +key+:: an API key, or a fixed token
    # +token+:: is called for the first request, and whenever a node has rejected its last result
    # +timeout+:: the seconds that #publish and #state may take, with their retries
    # +ca_file+:: the certificate of a private authority
    # +logger+:: is warned of repeated failures and unhandled gaps
    def initialize(urls, key: nil, token: nil, timeout: 30, ca_file: nil, logger: Kernel)
      @nodes = Array(urls).map { |url| Node.new(url, ca_file) }.shuffle
      raise ArgumentError, 'give URLs such as http://127.0.0.1:8080' if @nodes.empty?
      raise ArgumentError, 'the key must be printable ASCII' unless HEADER.match?(key.to_s.b.strip)
      raise ArgumentError, 'token must be callable: pass a fixed one as key' if token && !token.respond_to?(:call)

      @key = key
      @tokens = token
      @timeout = timeout.to_f
      @logger = logger
    end

    # Stores a message once, however often it has to retry, and returns its Ack. A string is sent as text, or as bytes
    # if it is binary, nil as an empty message, and anything else as JSON. The other options are +event+, +author+,
    # +expect+, +end+, +set+, +unset+ and +expect_value+.
    def publish(topic, data = nil, key: nil, tags: {}, content_type: nil, **options)
      check_options("#{key}#{content_type}", tags.to_h, options)
      body, type = encode(data)
      query = [[:topic, topic], *options.compact, *tags.to_h.map { |name, value| [:tag, "#{name}:#{value}"] }]
      key = key.to_s.empty? ? SecureRandom.hex : key.to_s
      ack = call(Request.new('publish', query, @timeout, key:, body:, content_type: content_type || type))
      Ack.new(*ack.values_at('position', 'reached', 'duplicate'))
    end

    # Yields the messages of a topic or pattern once and in order, through any outage, until the topic has ended.
    # To stop earlier, +break+, raise, or kill the thread. The cursor then stays before the current message.
    #
    # +from+:: a saved cursor, a position, "latest" (or nil), "earliest", "first", "last:N" or "time:TIME"
    # +on_gap+:: receives each Gap, which is otherwise logged
    # +on_cursor+:: receives a cursor to save, once all items before it are handled
    # +on_ready+:: receives the head. Every message that is published from then on will arrive
    def subscribe(topic, from: nil, on_gap: nil, on_cursor: nil, on_ready: nil, &on_message)
      return enum_for(:subscribe, topic, from:, on_gap:, on_cursor:, on_ready:) unless on_message

      on_gap ||= ->(gap) { @logger.warn("fanfare: messages of #{topic} were missed: #{gap.reason}") }
      reader = Reader.new(topic.to_s, from.to_s.strip, on_message:, on_gap:, on_cursor:, on_ready:)
      reader.read(call(reader.next_poll)) until reader.ended?
    end

    # Reads the current State of a topic.
    def state(topic) = State.new(call(Request.new('state', [[:topic, topic]], @timeout)))

    # The default would show the credentials in logs.
    def inspect = "#<#{self.class} #{@nodes.join(' ')}>"

    private

    def check_options(headers, tags, options)
      unknown = options.keys - %i[event author expect end set unset expect_value]
      raise ArgumentError, "unknown option #{unknown.first}: put data in braces" unless unknown.empty?

      detail = 'the key and the content type must be printable ASCII' unless HEADER.match?(headers.b)
      detail = 'the name of a tag cannot contain a colon' if tags.keys.any?(/:/)
      raise Failure.new('invalid_argument', :not_placed, detail) if detail
    end

    def encode(data)
      return [data.to_json, 'application/json'] unless data.nil? || data.is_a?(String)

      text = data.to_s
      return [text, 'application/octet-stream'] if text.encoding == Encoding::BINARY || !text.valid_encoding?

      [text.encode('UTF-8'), 'text/plain; charset=utf-8']
    end

    # Repeats a request until it succeeds, is refused for good, or times out.
    def call(request, nodes = @nodes)
      limit = request.begin_attempt(nodes.size)
      nodes.first.exchange(request, credential, limit)
    rescue Problem => e
      request.record(e)
      @token = nil if e.rejected?
      raise request.failure(e) if request.final?(e) || (e.rejected? && !@tokens)

      @logger.warn("fanfare: retrying a #{request.route} after #{e.message}") if request.tries >= 2
      @nodes = nodes = nodes.rotate
      request.back_off(e)
      retry
    end

    def credential
      cached = @token
      return cached if cached

      token = (@tokens ? @tokens.call : @key).to_s.strip
      raise ArgumentError, 'a token must be printable ASCII' unless HEADER.match?(token)

      @token = token
    rescue StandardError => e
      raise Problem.local('token_failed', e.message, unknown: false)
    end
  end

  # The progress of one subscription.
  class Reader
    def initialize(topic, from, **handlers)
      @topic = topic
      @kind = topic.match?(/[*>]/) ? 'pattern' : 'topic'
      @from, @cursor = START.match?(from) ? [from, ''] : ['latest', from]
      @handlers = handlers
      @highest = []
    end

    def ended? = @ended

    # The first poll does not wait, so that the subscription has a cursor before it is ready.
    def next_poll
      query = [[@kind, @topic], [:from, @from], [:cursor, @cursor]]
      Request.new('poll', query, Float::INFINITY, wait: @ready ? POLL_SECONDS : 0)
    end

    def read(page)
      status = page.dig("#{@kind}s", @topic)
      start(status) unless @ready
      page['items'].each do |item|
        case item['type']
        when 'message' then deliver_message(Message.parse(item))
        when 'gap' then deliver_gap(Gap.new(*item.values_at('topic', 'reason', 'from', 'to', 'missed')))
        end
      end
      @handlers[:on_cursor]&.call(page['cursor']) unless page['cursor'] == @cursor
      @cursor = page['cursor']
      @ended = status.key?('end')
    end

    private

    def start(status)
      if status['answer'] == 'latest' && !@cursor.empty?
        raise Failure.new('bad_cursor', :none, "the cursor is not one of #{@topic}")
      end

      @ready = true
      @handlers[:on_ready]&.call(status['head'])
    end

    def deliver_message(message)
      return unless @kind == 'pattern' || (numbers(message.position) <=> @highest).positive?

      @highest = numbers(message.position)
      keepalive = message.event == 'fanfare.keepalive' && [message.end, message.set, message.unset].none?
      @handlers[:on_message].call(message) unless keepalive
    end

    def deliver_gap(gap)
      @highest = gap.reason == 'position_ahead' ? numbers(gap.to) : [@highest, numbers(gap.to)].max
      @handlers[:on_gap].call(gap)
    end

    def numbers(position) = position.to_s.split('-').map(&:to_i)
  end

  # A call with all its attempts. Only a publish has a key.
  class Request
    attr_reader :route, :tries, :body

    def initialize(route, query, timeout, wait: 0, key: nil, body: nil, content_type: nil)
      @route = route
      @query = query
      @deadline = now + timeout
      @max_backoff = [30, timeout / 8].min
      @wait = wait
      @key = key
      @body = body
      @content_type = content_type
      @tries = @renewals = 0
    end

    def path = "/v1/#{route}?#{URI.encode_www_form(@query)}#{"&wait=#{@wait}" if @wait.positive?}"

    def headers(token)
      common = { 'User-Agent' => 'fanfare-ruby', 'Authorization' => ("Bearer #{token}" unless token.empty?) }.compact
      return common unless @key

      age = @unknown_since ? ((now - @unknown_since) * 1000).to_i : 0
      common.merge('Content-Type' => @content_type, 'Idempotency-Key' => @key, 'Idempotency-Age' => age.to_s)
    end

    # Returns the seconds of silence that it may take. Each round over the nodes gets more.
    def begin_attempt(nodes)
      @began = now
      (@deadline - now).clamp(0.001, @wait + (ATTEMPT_SECONDS * [1 + (tries / nodes), 6].min))
    end

    def record(problem)
      # A node checks the key first, so a refusal that can never be undone rules out every attempt.
      if problem['code'] == 'topic_ended' || (problem.conflict? && !@query.include?([:expect_value, '0-0']))
        @unknown_since = nil
      elsif @key && problem.unknown?
        @unknown_since ||= @began
      end
    end

    def final?(problem) = problem['advice'] == 'give_up' || (problem.rejected? && @renewals == MAX_RENEWALS)

    def back_off(problem)
      delay = (rand * [@max_backoff, 0.5 * (2**[tries, 6].min)].min) + problem.retry_after
      if problem['code'] == 'unauthenticated'
        delay += @renewals # A revocation also covers the tokens that are signed just after it.
        @renewals += 1
      end
      @tries += 1
      @wait = 0 # A poll that does not wait shows at once that the failures are over.
      sleep((@deadline - now).clamp(0, delay))
      raise failure(problem) if now >= @deadline
    end

    def failure(last)
      about = { key: @key, position: last['position'] }
      return Failure.new(last['code'], @key ? :not_placed : :none, last['detail'], **about) unless @unknown_since

      detail = "the message may have been stored; the last error was #{last.message}"
      Failure.new('outcome_unknown', :unknown, detail, **about)
    end

    private

    def now = Process.clock_gettime(Process::CLOCK_MONOTONIC)
  end

  # The error of one attempt, with the members of a node's error.
  class Problem < StandardError
    def self.local(code, detail, unknown:, advice: 'retry_later')
      new({ 'code' => code, 'detail' => detail, 'outcome' => unknown ? 'unknown' : 'not_placed', 'advice' => advice })
    end

    def initialize(json)
      super("#{json['code']}: #{json['detail']}")
      @json = json
    end

    def [](name) = @json[name]
    def rejected? = self['advice'] == 'reauthenticate'
    def conflict? = self['code'] == 'expectation_failed' && @json.key?('value')
    def unknown? = self['outcome'] != 'not_placed' || self['code'] == 'idempotency_expired'
    def retry_after = (self['retry_after_ms'].to_i / 1000.0).clamp(0, 300)
  end

  # One address, with its idle connections.
  class Node
    NETWORK_ERRORS = [IOError, SystemCallError, SocketError, OpenSSL::SSL::SSLError, Zlib::Error, Net::OpenTimeout,
                      Net::ReadTimeout, Net::WriteTimeout, Net::ProtocolError, Net::HTTPBadResponse,
                      Net::HTTPHeaderSyntaxError].freeze

    def initialize(url, ca_file)
      raise ArgumentError, 'give URLs such as http://127.0.0.1:8080' unless %r{\Ahttps?://[^\s,?#]+\z}.match?(url.to_s)

      @uri = URI(url.to_s.chomp('/'))
      @settings = { use_ssl: @uri.scheme == 'https', ca_file: ca_file&.to_s, max_retries: 0 }
      @lock = Mutex.new
    end

    def to_s = @uri.to_s

    def exchange(request, token, limit)
      response = with_connection(limit) do |http|
        http.send_request(request.body ? 'POST' : 'GET', @uri.path + request.path, request.body, request.headers(token))
      end
      json = parse(response.body.to_s)
      return json if response.code == '200' && json[request.body ? 'position' : 'cursor'].is_a?(String)
      raise Problem, json if json['code'] && json['advice']

      raise proxy_page(response.code.to_i)
    end

    private

    def with_connection(limit)
      http = take_idle || Net::HTTP.start(@uri.hostname, @uri.port, open_timeout: limit, **@settings)
      http.open_timeout = http.read_timeout = http.write_timeout = limit
      response = yield http
    rescue *NETWORK_ERRORS => e
      # Net::HTTP replaces a closed connection before it sends, which can fail too.
      unsent = http.nil? || e.is_a?(Errno::ECONNREFUSED) || e.is_a?(Net::OpenTimeout)
      raise Problem.local('unreachable', "#{self}: #{e.message}", unknown: !unsent)
    ensure
      response ? @lock.synchronize { @idle.push(http) } : http&.finish
    end

    def take_idle
      @lock.synchronize do
        @idle = [] unless @pid == Process.pid # A forked process would read the responses of its parent.
        @pid = Process.pid
        @idle.pop
      end
    end

    def parse(text)
      # A payload may have 100 levels, which is also the default limit for the whole response.
      Hash.try_convert(JSON.parse(text, max_nesting: 128, allow_duplicate_key: true)) || {}
    rescue JSON::ParserError, EncodingError
      {}
    end

    def proxy_page(status)
      Problem.local("http_#{status}", "#{self} did not respond as a node: check the port and any proxy",
                    unknown: status / 100 != 4 || status == 408, advice: status == 413 ? 'give_up' : 'retry_later')
    end
  end

  private_constant :ATTEMPT_SECONDS, :POLL_SECONDS, :MAX_RENEWALS, :HEADER, :START, :PATTERN, :RIGHTS,
                   :Reader, :Request, :Problem, :Node
end
