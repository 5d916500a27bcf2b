import static java.nio.charset.StandardCharsets.UTF_8;

import com.google.gson.Gson;
import com.google.gson.JsonElement;
import com.google.gson.JsonObject;
import com.google.gson.annotations.SerializedName;
import fanfare.Fanfare;
import java.io.*;
import java.time.Duration;
import java.util.*;

/** Lets the conformance tests use the library (clients/conformance). An instance is a command. */
final class Driver implements Fanfare.Handler<InterruptedException> {
  static final Gson GSON = new Gson();
  static final PrintStream OUT = new PrintStream(System.out, true, UTF_8);
  static final Map<String, Thread> SUBSCRIPTIONS = new HashMap<>();
  static Fanfare client;

  @SerializedName("do")
  String verb;

  @SerializedName("throws")
  String poison;

  String as, topic, from, key, event, author, expect, end, set, unset, expect_value, data_base64;
  String secret, subject;
  String[] urls, tokens;
  Map<String, String> tags = Map.of();
  Map<String, Object> rights;
  JsonElement data;
  int patience = 30_000, slow, calls;
  boolean cursors;

  public static void main(String[] args) throws IOException {
    var input = new BufferedReader(new InputStreamReader(System.in, UTF_8));
    for (String line; (line = input.readLine()) != null; ) {
      Driver command = GSON.fromJson(line, Driver.class);
      if (command.verb.equals("close") && command.as == null) break;
      if (command.verb.equals("subscribe")) {
        SUBSCRIPTIONS.put(command.as, new Thread(() -> command.run("done")));
        SUBSCRIPTIONS.get(command.as).start();
      } else command.run("failed");
    }
    new Driver().say("closed");
    SUBSCRIPTIONS.values().forEach(Thread::interrupt);
  }

  void run(String failed) {
    try {
      switch (verb) {
        case "connect" -> {
          var builder = Fanfare.builder(urls).key(key).timeout(Duration.ofMillis(patience));
          client = builder.token(tokens == null ? null : this::nextToken).build();
          say("status");
        }
        case "subscribe" -> {
          client.subscribe(topic, from, this);
          say("done");
        }
        case "close" -> SUBSCRIPTIONS.get(as).interrupt();
        case "publish" -> say("acked", publish());
        case "state" -> {
          var state = client.state(topic);
          say("state", Map.of("cursor", state.cursor, "position", state.position(set)));
        }
        case "grant" -> {
          String token = Fanfare.grant(secret, subject, rights, Duration.ofHours(1));
          say("granted", Map.of("token", token, "segment", Fanfare.segment(subject)));
        }
      }
    } catch (Fanfare.Failure f) {
      record Line(String code, String outcome, String detail, String key, String position) {}
      say(failed, new Line(f.code, f.outcome.name().toLowerCase(), f.detail, f.key, f.position));
    } catch (IllegalArgumentException | InterruptedException error) {
      say(failed, Map.of("code", "thrown", "detail", error.toString()));
    }
  }

  synchronized String nextToken() {
    String token = tokens[Math.min(calls++, tokens.length - 1)];
    if (token.equals("throw")) throw new IllegalStateException("no token");
    return token;
  }

  Fanfare.Ack publish() {
    var options = new Fanfare.Options().key(key).event(event).tags(tags).author(author).end(end);
    if (set != null) options.set(set);
    if (unset != null) options.unset(unset);
    Object payload = GSON.fromJson(data, Object.class) instanceof String text ? text : data;
    if (data_base64 != null) payload = Base64.getDecoder().decode(data_base64);
    return client.publish(topic, payload, options.expect(expect).expectValue(expect_value));
  }

  @Override
  public void onMessage(Fanfare.Message m) throws InterruptedException {
    record Names(String topic, String event, String by, String end, String set, String unset) {}
    var names = new Names(m.topic, m.event, m.by, m.end, m.set, m.unset);
    Object value = m.contentType.contains("json") ? m.json(JsonElement.class) : m.text();
    String bytes = Base64.getEncoder().encodeToString(m.data);
    var payload = Map.of("data", value, "data_base64", bytes, "content_type", m.contentType);
    say("message", names, payload, Map.of("position", m.position, "tags", m.tags));
    if (slow > 0) Thread.sleep(slow);
    if (value.equals(poison)) throw new IllegalArgumentException("the handler failed");
  }

  @Override
  public void onGap(Fanfare.Gap gap) {
    say("gap", gap);
  }

  @Override
  public void onCursor(String cursor) {
    if (cursors) say("cursor", Map.of("cursor", cursor));
  }

  @Override
  public void onReady(String head) {
    say("ready", Collections.singletonMap("head", head));
  }

  void say(String saw, Object... parts) {
    JsonObject line = new JsonObject();
    line.addProperty("saw", saw);
    line.addProperty("as", as);
    for (Object part : parts) GSON.toJsonTree(part).getAsJsonObject().asMap().forEach(line::add);
    OUT.println(line);
  }
}
