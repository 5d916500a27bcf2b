package fanfare;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.google.gson.Gson;
import com.google.gson.GsonBuilder;
import com.google.gson.JsonDeserializer;
import com.google.gson.JsonElement;
import com.google.gson.JsonObject;
import com.google.gson.JsonParseException;
import com.google.gson.JsonParser;
import com.google.gson.JsonSerializer;
import java.io.IOException;
import java.io.InputStream;
import java.io.OutputStream;
import java.net.HttpURLConnection;
import java.net.URI;
import java.net.URLEncoder;
import java.security.GeneralSecurityException;
import java.time.Duration;
import java.time.Instant;
import java.time.temporal.Temporal;
import java.util.Base64;
import java.util.Collection;
import java.util.Collections;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.StringJoiner;
import java.util.UUID;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.logging.Logger;
import javax.crypto.Mac;
import javax.crypto.spec.SecretKeySpec;
import javax.net.ssl.HttpsURLConnection;
import javax.net.ssl.SSLSocketFactory;

/** A client of a fanfare cluster. It is safe for concurrent use, and needs no closing. */
public final class Fanfare {
  private static final long ATTEMPT_MS = 10_000; // Twice the time in which a node responds.
  private static final int POLL_SECONDS = 25; // Below the idle timeout of common proxies.
  private static final int MAX_RENEWALS = 3; // More new tokens in a row would be rejected too.
  private static final String HEADER = "[ -~]*";
  private static final String START = "[a-z]{1,12}(:.*)?|\\d+-\\d+";
  private static final String PATTERN = "(?=[!-~]{1,255}$)((\\*|[^*>.]+)\\.)*(\\*|>|[^*>.]+)";
  private static final Gson GSON =
      new GsonBuilder()
          .serializeNulls()
          .disableHtmlEscaping()
          .registerTypeHierarchyAdapter(
              Temporal.class,
              (JsonSerializer<Temporal>) (time, type, gson) -> gson.serialize(time.toString()))
          .registerTypeAdapter(
              Instant.class,
              (JsonDeserializer<Instant>) (json, type, gson) -> Instant.parse(json.getAsString()))
          .create();
  private static final Logger LOG = Logger.getLogger("fanfare");
  // HttpURLConnection ignores interrupts and has no total timeout, so it runs on other threads.
  private static final ExecutorService THREADS = Executors.newCachedThreadPool(Fanfare::daemon);

  private final List<String> urls;
  private final String key;
  private final Callable<String> tokens;
  private final long timeoutMs;
  private final SSLSocketFactory tls;
  private volatile int node;
  private volatile String token;

  private Fanfare(Builder builder) {
    urls = builder.urls;
    key = builder.key;
    tokens = builder.tokens;
    timeoutMs = builder.timeout.toMillis();
    tls = builder.tls;
    node = ThreadLocalRandom.current().nextInt(urls.size());
  }

  /** Begins a client of these nodes, or of their load balancer. */
  public static Builder builder(String... urls) {
    return new Builder(List.of(urls));
  }

  /** The settings of a client. */
  public static final class Builder {
    private final List<String> urls;
    private String key;
    private Callable<String> tokens;
    private Duration timeout = Duration.ofSeconds(30);
    private SSLSocketFactory tls;

    private Builder(List<String> urls) {
      boolean areValid = urls.stream().allMatch(url -> url.matches("https?://[^\\s,?#]+"));
      require(areValid && !urls.isEmpty(), "give URLs such as http://127.0.0.1:8080");
      this.urls = urls;
    }

    /** Sets an API key, or a fixed token. */
    public Builder key(String key) {
      require(key == null || key.strip().matches(HEADER), "the key must be printable ASCII");
      this.key = key;
      return this;
    }

    /** Sets a function that is called first, and whenever a node has rejected its last token. */
    public Builder token(Callable<String> tokens) {
      this.tokens = tokens;
      return this;
    }

    /** Limits {@code publish} and {@code state}, with their retries. The default is 30 s. */
    public Builder timeout(Duration timeout) {
      this.timeout = timeout;
      return this;
    }

    /** Replaces the default TLS settings, such as for a private certificate authority. */
    public Builder tls(SSLSocketFactory tls) {
      this.tls = tls;
      return this;
    }

    /** Returns the client, without contacting a node. */
    public Fanfare build() {
      return new Fanfare(this);
    }
  }

  /** Publishes a message without options. */
  public Ack publish(String topic, Object data) {
    return publish(topic, data, new Options());
  }

  /**
   * Stores a message once, however often it has to retry. A string is sent as text, a byte array as
   * it is, null as an empty message, and anything else as JSON.
   *
   * @throws Failure also if the thread is interrupted, since the message has an outcome then too
   */
  public Ack publish(String topic, Object data, Options options) {
    Request request = new Request("publish").with("topic", topic);
    options.query.forEach(request::with);
    options.tags.forEach((name, value) -> request.with("tag", name + ":" + value));
    String type = "application/json";
    if (data instanceof byte[]) {
      type = "application/octet-stream";
      request.body = (byte[]) data;
    } else if (data == null || data instanceof CharSequence) {
      type = "text/plain; charset=utf-8";
      request.body = Objects.toString(data, "").getBytes(UTF_8);
    } else {
      String json = GSON.toJson(data);
      require(
          !json.equals("null") || data instanceof JsonElement,
          "Gson skips anonymous and local classes: publish a map, a record or a static class");
      request.body = json.getBytes(UTF_8);
    }
    request.contentType = Objects.toString(options.contentType, type);
    request.key =
        options.key == null || options.key.isEmpty() ? UUID.randomUUID().toString() : options.key;
    request.createsValue = "0-0".equals(options.query.get("expect_value"));
    if (!(request.key + request.contentType).matches(HEADER)) {
      String detail = "the key and the content type must be printable ASCII";
      throw request.failure(new Problem("invalid_argument", detail, false, null));
    }
    if (options.tags.keySet().stream().anyMatch(name -> name.contains(":"))) {
      String detail = "the name of a tag cannot contain a colon";
      throw request.failure(new Problem("invalid_argument", detail, false, null));
    }
    return new Ack(call(request));
  }

  /** The optional parts of a message. */
  public static final class Options {
    private final Map<String, String> query = new LinkedHashMap<>();
    private final Map<String, String> tags = new LinkedHashMap<>();
    private String key;
    private String contentType;

    /** Sets the idempotency key. The default is a random one. */
    public Options key(String key) {
      this.key = key;
      return this;
    }

    public Options contentType(String contentType) {
      this.contentType = contentType;
      return this;
    }

    public Options tags(Map<String, String> tags) {
      this.tags.putAll(tags);
      return this;
    }

    public Options event(String name) {
      return with("event", name);
    }

    public Options author(String user) {
      return with("author", user);
    }

    /** Publishes only if this position is the topic's head. */
    public Options expect(String position) {
      return with("expect", position);
    }

    /** Ends the topic: "done", "failed" or "stopped". */
    public Options end(String reason) {
      return with("end", reason);
    }

    /** Makes the message the value of this name. */
    public Options set(String name) {
      return with("set", Objects.requireNonNull(name));
    }

    /** Removes the value of this name. */
    public Options unset(String name) {
      return with("unset", Objects.requireNonNull(name));
    }

    /** Publishes only if the value has this position. See {@link State#position}. */
    public Options expectValue(String position) {
      return with("expect_value", position);
    }

    private Options with(String name, String value) {
      query.put(name, value);
      return this;
    }
  }

  /**
   * Receives the events of a subscription, one at a time. An exception ends the subscription, and
   * the cursor stays before the item that caused it.
   *
   * @param <E> the checked exception that the methods may throw
   */
  @FunctionalInterface
  public interface Handler<E extends Exception> {
    void onMessage(Message message) throws E;

    default void onGap(Gap gap) throws E {
      LOG.warning("messages were missed: " + gap);
    }

    /** Reports that all items before this cursor are handled, so that it can be saved. */
    default void onCursor(String cursor) throws E {}

    /** Reports that every message that is published from now on will arrive. */
    default void onReady(String head) throws E {}
  }

  /**
   * Delivers the messages of a topic or pattern once and in order, through any outage. Returns when
   * the topic has ended, or the thread is interrupted, which it then remains.
   *
   * @param from a saved cursor, a position, "latest" (or null), "earliest", "first", "last:N" or
   *     "time:TIME"
   * @throws Failure if a node refuses the subscription for good
   */
  public <E extends Exception> void subscribe(String topic, String from, Handler<E> handler)
      throws E {
    boolean isPattern = topic.contains("*") || topic.contains(">");
    String kind = isPattern ? "pattern" : "topic";
    String given = from == null || from.isBlank() ? "latest" : from.strip();
    String start = given.matches(START) ? given : "latest";
    String cursor = given.matches(START) ? null : given;
    String highest = "";
    // The first poll does not wait, so that the subscription has a cursor before it is ready.
    for (int wait = 0; ; wait = POLL_SECONDS) {
      Request request = new Request("poll").with(kind, topic).with("from", start);
      request.waitSeconds = wait;
      JsonObject page;
      try {
        page = call(request.with("cursor", cursor));
      } catch (Failure failure) {
        if (Thread.currentThread().isInterrupted()) {
          return;
        }
        throw failure;
      }
      JsonObject status = page.getAsJsonObject(kind + "s").getAsJsonObject(topic);
      if (wait == 0) {
        if (cursor != null && "latest".equals(string(status, "answer"))) {
          String detail = "the cursor is not one of " + topic;
          throw request.failure(new Problem("bad_cursor", detail, false, null));
        }
        handler.onReady(string(status, "head"));
      }
      for (JsonElement item : page.getAsJsonArray("items")) {
        if (Thread.currentThread().isInterrupted()) {
          return;
        }
        highest = deliver(item.getAsJsonObject(), isPattern ? "" : highest, handler);
      }
      if (!string(page, "cursor").equals(cursor)) {
        cursor = string(page, "cursor");
        handler.onCursor(cursor);
      }
      if (string(status, "end") != null) {
        return;
      }
    }
  }

  /** Passes on an item unless it is a duplicate, and returns the new highest position. */
  private static <E extends Exception> String deliver(
      JsonObject item, String highest, Handler<E> handler) throws E {
    String type = string(item, "type");
    if ("gap".equals(type)) {
      Gap gap = new Gap(item);
      handler.onGap(gap);
      String to = sortable(Objects.toString(gap.to, "0-0"));
      return "position_ahead".equals(gap.reason) || to.compareTo(highest) > 0 ? to : highest;
    }
    if (!"message".equals(type) || sortable(string(item, "position")).compareTo(highest) <= 0) {
      return highest;
    }
    Message message = new Message(item);
    boolean changesTopic = message.end != null || message.set != null || message.unset != null;
    if (changesTopic || !"fanfare.keepalive".equals(message.event)) {
      handler.onMessage(message);
    }
    return sortable(message.position);
  }

  /** Pads the two unsigned 64-bit numbers of a position, so that positions compare as text. */
  private static String sortable(String position) {
    return String.format("%20s%20s", (Object[]) position.split("-"));
  }

  /** Reads the current values of a topic, or throws a {@link Failure}. */
  public State state(String topic) {
    return new State(call(new Request("state").with("topic", topic)));
  }

  /**
   * Signs a token for a user, with the secret that the nodes have as FANFARE_AUTH__SECRET.
   *
   * @param rights such as {@code Map.of("subscribe", List.of("user." + segment(id) + ".>"))}
   */
  public static String grant(String secret, String subject, Map<String, ?> rights, Duration ttl) {
    byte[] key = Objects.toString(secret, "").replaceFirst("^\ufeff", "").strip().getBytes(UTF_8);
    require(key.length >= 32, "the secret must have at least 32 bytes");
    require(
        subject.matches("[^$].*") && subject.getBytes(UTF_8).length <= 128,
        "the subject must have 1 to 128 bytes, and not begin with $");
    require(ttl.getSeconds() >= 1, "the ttl must be at least a second");
    rights.forEach(Fanfare::checkRight);
    long now = Instant.now().getEpochSecond();
    var claims =
        Map.of(
            "sub",
            subject,
            "iat",
            now,
            "exp",
            now + ttl.getSeconds(),
            "fanfare",
            Map.copyOf(rights));
    Base64.Encoder base64 = Base64.getUrlEncoder().withoutPadding();
    String header = base64.encodeToString("{\"alg\":\"HS256\",\"typ\":\"JWT\"}".getBytes(UTF_8));
    String body = header + "." + base64.encodeToString(GSON.toJson(claims).getBytes(UTF_8));
    try {
      Mac mac = Mac.getInstance("HmacSHA256");
      mac.init(new SecretKeySpec(key, "HmacSHA256"));
      return body + "." + base64.encodeToString(mac.doFinal(body.getBytes(UTF_8)));
    } catch (GeneralSecurityException error) {
      throw new IllegalStateException("this runtime has no HMAC-SHA256", error);
    }
  }

  private static void checkRight(String name, Object value) {
    if (name.equals("member_data") || (name.equals("admin") && value instanceof Boolean)) {
      return;
    }
    require(
        name.matches("subscribe|publish|history|presence|delete|author")
            && value instanceof Collection,
        name + ": give a right such as subscribe, with a list of patterns");
    for (Object pattern : (Collection<?>) value) {
      boolean isValid = pattern instanceof String && pattern.toString().matches(PATTERN);
      require(isValid, pattern + " is not a pattern: put ids through segment");
    }
  }

  /** Escapes an id as one segment of a topic, so that a user named "*" cannot read everything. */
  public static String segment(String id) {
    StringBuilder escaped = new StringBuilder();
    for (byte b : id.getBytes(UTF_8)) {
      boolean isPlain = b > ' ' && b <= '~' && ".*>%".indexOf(b) < 0;
      escaped.append(isPlain ? String.valueOf((char) b) : String.format("%%%02X", b));
    }
    return escaped.toString();
  }

  /** Confirms that a message is stored. It is a duplicate if its key was published before. */
  public static final class Ack {
    public final String position;
    public final String reached;
    public final boolean duplicate;

    private Ack(JsonObject json) {
      position = string(json, "position");
      reached = string(json, "reached");
      duplicate = "true".equals(string(json, "duplicate"));
    }
  }

  /** A message of a topic. The fields from {@code event} on are null if it lacks them. */
  public static final class Message {
    public final String topic;
    public final String position;
    public final Instant time;
    public final byte[] data;
    public final String contentType;
    public final Map<String, String> tags = new LinkedHashMap<>();
    public final String event;
    public final String by;
    public final String end;
    public final String set;
    public final String unset;

    private Message(JsonObject json) {
      topic = string(json, "topic");
      position = string(json, "position");
      time = Instant.parse(string(json, "time"));
      contentType = string(json, "content_type");
      event = string(json, "event");
      by = string(json, "by");
      end = string(json, "end");
      set = string(json, "set");
      unset = string(json, "unset");
      if (json.has("tags")) {
        JsonObject given = json.getAsJsonObject("tags");
        given.keySet().forEach(name -> tags.put(name, string(given, name)));
      }
      if (json.has("data_base64")) {
        data = Base64.getDecoder().decode(string(json, "data_base64"));
      } else {
        boolean isJson = contentType.matches("(?i)\\s*(application/|[^;]*\\+)json\\s*(;.*)?");
        data = (isJson ? json.get("data").toString() : string(json, "data")).getBytes(UTF_8);
      }
    }

    public String text() {
      return new String(data, UTF_8);
    }

    /** Parses the data with Gson. */
    public <T> T json(Class<T> type) {
      return GSON.fromJson(text(), type);
    }

    @Override
    public String toString() {
      return topic + " " + position + " " + text();
    }
  }

  /**
   * Reports that the messages after {@code from}, up to {@code to}, are gone. Their number is null
   * if it is not known. A gap of a whole pattern has no topic and no positions.
   */
  public static final class Gap {
    public final String topic;
    public final String reason;
    public final String from;
    public final String to;
    public final Long missed;

    private Gap(JsonObject json) {
      topic = string(json, "topic");
      reason = string(json, "reason");
      from = string(json, "from");
      to = string(json, "to");
      missed = GSON.fromJson(json.get("missed"), Long.class);
    }

    @Override
    public String toString() {
      return GSON.toJson(this);
    }
  }

  /** The values of a topic by name. Subscribe from the cursor to get every later change. */
  public static final class State {
    public final Map<String, Message> values;
    public final String head;
    public final String cursor;
    public final String end;

    private State(JsonObject json) {
      Map<String, Message> found = new LinkedHashMap<>();
      for (JsonElement item : json.getAsJsonArray("items")) {
        Message message = new Message(item.getAsJsonObject());
        found.put(message.set, message);
      }
      values = Collections.unmodifiableMap(found);
      head = string(json, "head");
      cursor = string(json, "cursor");
      end = string(json, "end");
    }

    /** Returns what {@code expectValue} needs to replace this value, or to create it. */
    public String position(String name) {
      return values.containsKey(name) ? values.get(name).position : "0-0";
    }
  }

  /** Whether the message of a failed call was stored. It is NONE if the call was not a publish. */
  public enum Outcome {
    NOT_PLACED,
    UNKNOWN,
    NONE
  }

  /** An error that remains after all safe retries. */
  public static final class Failure extends RuntimeException {
    private static final long serialVersionUID = 1;
    public final String code;
    public final Outcome outcome;
    public final String detail;

    /** The idempotency key of the publish. */
    public final String key;

    /** With idempotency_mismatch, the position of the message that has the key. */
    public final String position;

    private Failure(String code, Outcome outcome, String detail, String key, Problem last) {
      super(code + ": " + detail, last.getCause());
      this.code = code;
      this.outcome = outcome;
      this.detail = detail;
      this.key = key;
      position = last.position;
    }
  }

  /** Repeats a request until it succeeds, is refused for good, or times out. Polls never do. */
  private JsonObject call(Request request) {
    long timeout = request.route.equals("poll") ? Long.MAX_VALUE / 2 : timeoutMs;
    long deadline = now() + timeout;
    for (int tries = 0, renewals = 0, at = node; ; tries++) {
      long began = now();
      // Each round over the nodes gets more time, since a large response may need it.
      long limit = request.waitSeconds * 1000L + ATTEMPT_MS * Math.min(1 + tries / urls.size(), 6);
      try {
        return new Attempt(urls.get(at), request, Math.min(limit, deadline - began)).run();
      } catch (Problem problem) {
        request.record(problem, began);
        boolean isRejected = problem.advice.equals("reauthenticate");
        if (isRejected) {
          token = null;
        }
        if (problem.advice.equals("give_up")
            || (isRejected && (tokens == null || renewals == MAX_RENEWALS))) {
          throw request.failure(problem);
        }
        long backoff = Math.min(Math.min(30_000, timeout / 8), 500L << Math.min(tries, 6));
        long delay = (long) (Math.random() * backoff) + Math.min(problem.retryAfterMs, 300_000);
        if (problem.code.equals("unauthenticated")) {
          // A revocation also covers the tokens that are signed just after it.
          delay += 1000L * renewals++;
        }
        if (tries >= 2) {
          LOG.warning("retrying a " + request.route + " after " + problem);
        }
        // A poll that does not wait shows at once that the failures are over.
        request.waitSeconds = 0;
        node = at = (at + 1) % urls.size();
        if (!sleep(Math.min(delay, deadline - now())) || now() >= deadline) {
          throw request.failure(problem);
        }
      }
    }
  }

  private String credential() throws Problem {
    String current = token;
    if (current == null) {
      try {
        current = Objects.toString(tokens == null ? key : tokens.call(), "").strip();
        require(current.matches(HEADER), "a token must be printable ASCII");
      } catch (Exception error) {
        throw new Problem("token_failed", error.toString(), false, error);
      }
      token = current;
    }
    return current;
  }

  /** A call with all its attempts. Only a publish has a key. */
  private static final class Request {
    final String route;
    final StringJoiner query = new StringJoiner("&");
    String key;
    String contentType;
    byte[] body;
    boolean createsValue;
    int waitSeconds;
    Long unknownSince; // The start of the first attempt that may have stored the message.

    Request(String route) {
      this.route = route;
    }

    Request with(String name, String value) {
      if (value != null) {
        query.add(name + "=" + URLEncoder.encode(value, UTF_8));
      }
      return this;
    }

    void record(Problem problem, long began) {
      // A node checks the key first, so a refusal that can never be undone rules out every attempt.
      if (problem.code.equals("topic_ended") || (problem.isConflict && !createsValue)) {
        unknownSince = null;
      } else if (problem.isUnknown && unknownSince == null) {
        unknownSince = began;
      }
    }

    Failure failure(Problem last) {
      if (key != null && unknownSince != null) {
        String detail = "the message may have been stored; the last error was " + last;
        return new Failure("outcome_unknown", Outcome.UNKNOWN, detail, key, last);
      }
      Outcome outcome = key == null ? Outcome.NONE : Outcome.NOT_PLACED;
      return new Failure(last.code, outcome, last.getMessage(), key, last);
    }
  }

  /** One HTTP exchange with one node. */
  private final class Attempt {
    private final String url;
    private final Request request;
    private final int limitMs;
    // Whoever takes this first decides whether the request is sent or abandoned.
    private final AtomicBoolean isDecided = new AtomicBoolean();
    private volatile HttpURLConnection http;

    Attempt(String url, Request request, long limitMs) {
      this.url = url.replaceFirst("/+$", "");
      this.request = request;
      this.limitMs = (int) Math.max(1, limitMs);
    }

    JsonObject run() throws Problem {
      Future<JsonObject> response = THREADS.submit(this::exchange);
      Throwable cause;
      try {
        return response.get(limitMs, TimeUnit.MILLISECONDS);
      } catch (ExecutionException error) {
        cause = error.getCause();
      } catch (TimeoutException error) {
        cause = error;
      } catch (InterruptedException error) {
        Thread.currentThread().interrupt();
        cause = error;
      }
      if (cause instanceof Problem) {
        throw (Problem) cause;
      }
      boolean wasSent = isDecided.getAndSet(true);
      response.cancel(true);
      if (wasSent) {
        THREADS.execute(http::disconnect);
      }
      throw new Problem("unreachable", url + ": " + cause, wasSent, cause);
    }

    private JsonObject exchange() throws IOException, Problem {
      connect(credential());
      if (isDecided.getAndSet(true)) {
        http.disconnect();
        throw new IOException("the caller has given up");
      }
      if (request.key != null) {
        try (OutputStream out = http.getOutputStream()) {
          out.write(request.body);
        }
      }
      int status = http.getResponseCode();
      JsonObject json;
      try (InputStream in = status < 400 ? http.getInputStream() : http.getErrorStream()) {
        json = parse(in == null ? "" : new String(in.readAllBytes(), UTF_8));
      }
      if (status == 200 && string(json, request.key == null ? "cursor" : "position") != null) {
        return json;
      }
      throw Problem.of(url, status, json);
    }

    private void connect(String bearer) throws IOException {
      String wait = request.waitSeconds > 0 ? "&wait=" + request.waitSeconds : "";
      URI target = URI.create(url + "/v1/" + request.route + "?" + request.query + wait);
      http = (HttpURLConnection) target.toURL().openConnection();
      if (tls != null && http instanceof HttpsURLConnection) {
        ((HttpsURLConnection) http).setSSLSocketFactory(tls);
      }
      http.setConnectTimeout(limitMs);
      http.setReadTimeout(limitMs);
      http.setInstanceFollowRedirects(false);
      // The default asks for HTML, which a node would send.
      http.setRequestProperty("Accept", "application/json");
      http.setRequestProperty("User-Agent", "fanfare-java");
      if (!bearer.isEmpty()) {
        http.setRequestProperty("Authorization", "Bearer " + bearer);
      }
      if (request.key != null) {
        long age = request.unknownSince == null ? 0 : now() - request.unknownSince;
        http.setRequestProperty("Content-Type", request.contentType);
        http.setRequestProperty("Idempotency-Key", request.key);
        http.setRequestProperty("Idempotency-Age", Long.toString(age));
        http.setRequestMethod("POST");
        http.setDoOutput(true);
        // Otherwise the runtime would repeat the request, and so hide a lost response.
        http.setFixedLengthStreamingMode(request.body.length);
      }
      http.connect();
    }
  }

  /** The error of one attempt. */
  private static final class Problem extends Exception {
    private static final long serialVersionUID = 1;
    final String code;
    final boolean isUnknown;
    String advice = "retry_later";
    String position;
    boolean isConflict;
    long retryAfterMs;

    Problem(String code, String detail, boolean isUnknown, Throwable cause) {
      super(detail, cause);
      this.code = code;
      this.isUnknown = isUnknown || code.equals("idempotency_expired");
    }

    /** Reads the error of a node, or else describes the page of a proxy. */
    static Problem of(String url, int status, JsonObject json) {
      Problem problem;
      if (string(json, "code") != null && string(json, "advice") != null) {
        boolean isUnknown = !"not_placed".equals(string(json, "outcome"));
        problem = new Problem(string(json, "code"), string(json, "detail"), isUnknown, null);
        problem.advice = string(json, "advice");
        problem.position = string(json, "position");
        problem.isConflict = problem.code.equals("expectation_failed") && json.has("value");
        problem.retryAfterMs =
            Long.parseLong(Objects.toString(string(json, "retry_after_ms"), "0"));
      } else if (status == 401) {
        // After a streamed request, the runtime drops the body of this status.
        String detail = "the credential is missing, not valid or expired";
        problem = new Problem("unauthenticated", detail, false, null);
        problem.advice = "reauthenticate";
      } else {
        String detail = url + " did not respond as a node: check the port and any proxy";
        problem = new Problem("http_" + status, detail, status / 100 != 4 || status == 408, null);
        problem.advice = status == 413 ? "give_up" : "retry_later";
      }
      return problem;
    }

    @Override
    public String toString() {
      return code + ": " + getMessage();
    }
  }

  private static JsonObject parse(String text) {
    try {
      return JsonParser.parseString(text).getAsJsonObject();
    } catch (JsonParseException | IllegalStateException notAnObject) {
      return new JsonObject();
    }
  }

  private static String string(JsonObject json, String name) {
    JsonElement value = json.get(name);
    return value != null && value.isJsonPrimitive() ? value.getAsString() : null;
  }

  private static void require(boolean condition, String message) {
    if (!condition) {
      throw new IllegalArgumentException(message);
    }
  }

  private static long now() {
    return TimeUnit.NANOSECONDS.toMillis(System.nanoTime());
  }

  /** Returns false if the thread is interrupted. */
  private static boolean sleep(long millis) {
    try {
      Thread.sleep(Math.max(0, millis));
      return true;
    } catch (InterruptedException error) {
      Thread.currentThread().interrupt();
      return false;
    }
  }

  private static Thread daemon(Runnable task) {
    Thread thread = new Thread(task, "fanfare");
    thread.setDaemon(true);
    return thread;
  }
}
