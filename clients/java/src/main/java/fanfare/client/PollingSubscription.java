package fanfare.client;

import static fanfare.client.Wire.string;

import com.google.gson.JsonElement;
import com.google.gson.JsonObject;
import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.Executor;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.logging.Level;

/** A subscription as a loop of long polls. */
final class PollingSubscription implements Subscription {
  private static final int POLL_SECONDS = 25; // Below the idle timeout of common proxies.
  private static final String START = "[a-z]{1,12}(:.*)?|\\d+-\\d+";

  private final Cluster cluster;
  private final Serializer serializer;
  private final String topic;
  private final boolean isPattern;
  private final boolean hasEachCursor;
  private final String start;
  private final Handler handler;
  private final Waiter waiter = new Waiter(Checks.FOREVER_MS);
  private final CompletableFuture<Optional<String>> completion = new CompletableFuture<>();
  private final AtomicBoolean isStarted = new AtomicBoolean();

  /** Is taken by the loop, or by a stop that comes before it. */
  private final AtomicBoolean isTaken = new AtomicBoolean();

  private volatile Thread thread;
  private String cursor;
  private String highest = "";

  PollingSubscription(
      Cluster cluster,
      Serializer serializer,
      String topic,
      SubscribeOptions options,
      Handler handler) {
    this.cluster = cluster;
    this.serializer = serializer;
    this.topic = topic;
    this.handler = Objects.requireNonNull(handler, "handler");
    isPattern = topic.contains("*") || topic.contains(">");
    hasEachCursor = options.hasEachCursor();
    boolean isCursor = !options.start().matches(START);
    start = isCursor ? "latest" : options.start();
    cursor = isCursor ? options.start() : null;
  }

  @Override
  public void run() {
    markStarted();
    runToTheEnd();
  }

  @Override
  public Subscription start() {
    return start(task -> {
      Thread own = new Thread(task, "fanfare " + topic);
      own.setDaemon(false);
      own.start();
    });
  }

  @Override
  public Subscription start(Executor executor) {
    markStarted();
    try {
      executor.execute(() -> {
        try {
          runToTheEnd();
        } catch (RuntimeException error) {
          Cluster.LOG.log(Level.SEVERE, "the subscription to " + topic + " has failed", error);
        }
      });
    } catch (RuntimeException rejected) {
      completion.completeExceptionally(rejected);
      throw rejected;
    }
    return this;
  }

  private void markStarted() {
    if (isStarted.getAndSet(true)) {
      throw new IllegalStateException("a subscription runs only once: make a new one");
    }
  }

  private void runToTheEnd() {
    if (isTaken.getAndSet(true)) {
      return;
    }
    thread = Thread.currentThread();
    try {
      poll();
      completion.complete(Optional.ofNullable(cursor));
    } catch (RuntimeException | Error error) {
      completion.completeExceptionally(error);
      throw error;
    } catch (Exception error) {
      if (error instanceof InterruptedException) {
        thread.interrupt();
      }
      completion.completeExceptionally(error);
      throw new CompletionException(error);
    }
  }

  @Override
  public CompletableFuture<Optional<String>> stop() {
    waiter.stop();
    if (!isTaken.getAndSet(true)) {
      completion.complete(Optional.ofNullable(cursor));
    }
    return completion();
  }

  @Override
  public CompletableFuture<Optional<String>> completion() {
    return completion.copy();
  }

  @Override
  public boolean isRunning() {
    return isStarted.get() && !completion.isDone();
  }

  @Override
  public void close() {
    CompletableFuture<?> end = stop();
    if (thread != Thread.currentThread()) {
      new Waiter(Checks.FOREVER_MS).pause(end, Checks.FOREVER_MS);
    }
  }

  private void poll() throws Exception {
    String kind = isPattern ? "pattern" : "topic";
    String path =
        Wire.withQuery(Wire.withQuery("/v1/poll", kind, topic), "from", start)
            + (hasEachCursor ? "&limit=1" : "");
    // The first poll does not wait, so that the subscription has a cursor before it is ready.
    for (int wait = 0; !waiter.isCancelled(); wait = POLL_SECONDS) {
      JsonObject page;
      try {
        page = cluster.run(new ReadCall(Wire.withQuery(path, "cursor", cursor), wait), waiter);
      } catch (Problem last) {
        if (waiter.isCancelled()) {
          return;
        }
        throw last.failure(Outcome.NONE, null);
      }
      JsonObject status = Wire.object(Wire.object(page, kind + "s"), topic);
      if (wait == 0) {
        if (cursor != null && "latest".equals(string(status, "answer"))) {
          throw new FanfareException(
              ErrorCodes.BAD_CURSOR, Outcome.NONE, "the cursor is not one of " + topic);
        }
        handler.onReady(string(status, "head"));
      }
      if (!handle(page) || string(status, "end") != null) {
        return;
      }
    }
  }

  /** Passes on a whole response, also after a stop. Returns false after an interrupt. */
  private boolean handle(JsonObject page) throws Exception {
    String next = string(page, "cursor");
    for (JsonElement item : page.getAsJsonArray("items")) {
      if (Thread.currentThread().isInterrupted()) {
        return false;
      }
      deliver(item.getAsJsonObject(), hasEachCursor ? next : null);
    }
    if (!next.equals(cursor)) {
      cursor = next;
      handler.onCursor(next);
    }
    return true;
  }

  /** Passes on an item unless it is a duplicate. The topics of a pattern have no common order. */
  private void deliver(JsonObject item, String cursorAfter) throws Exception {
    String type = string(item, "type");
    if ("gap".equals(type)) {
      Gap gap = Wire.gap(item);
      handler.onGap(gap);
      String to = sortable(gap.to().orElse("0-0"));
      highest = "position_ahead".equals(gap.reason()) || to.compareTo(highest) > 0 ? to : highest;
    } else if ("message".equals(type)
        && (isPattern || sortable(string(item, "position")).compareTo(highest) > 0)) {
      Message message = Wire.message(item, serializer).cursor(cursorAfter).build();
      boolean changesTopic = message.end().or(message::set).or(message::unset).isPresent();
      if (changesTopic || !message.event().equals(Optional.of("fanfare.keepalive"))) {
        handler.onMessage(message);
      }
      highest = sortable(message.position());
    }
  }

  /** Pads the two unsigned 64-bit numbers of a position, so that positions compare as text. */
  private static String sortable(String position) {
    return String.format("%20s%20s", (Object[]) position.split("-"));
  }

  @Override
  public String toString() {
    return "Subscription[" + topic + "]";
  }
}
