package fanfare.client;

import java.util.concurrent.Callable;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.concurrent.atomic.AtomicBoolean;

/** Does all the waiting of one call or subscription, so that a stop or an interrupt can end it. */
final class Waiter {
  private final long deadline;
  private volatile boolean isStopped;
  private volatile CompletableFuture<?> current;

  Waiter(long timeoutMs) {
    deadline = now() + timeoutMs;
  }

  static long now() {
    return TimeUnit.NANOSECONDS.toMillis(System.nanoTime());
  }

  long remainingMs() {
    return deadline - now();
  }

  boolean isEndless() {
    return remainingMs() > Checks.FOREVER_MS / 2;
  }

  /** May be called from any thread. */
  void stop() {
    isStopped = true;
    CompletableFuture<?> waiting = current;
    if (waiting != null) {
      waiting.cancel(false);
    }
  }

  boolean isCancelled() {
    return isStopped || Thread.currentThread().isInterrupted();
  }

  static CancellationException cancellation() {
    return new CancellationException("the call was interrupted");
  }

  /**
   * Waits for a future without changing it, because other calls may share it.
   *
   * @throws CancellationException after a stop or an interrupt, which remains set
   */
  <T> T await(CompletableFuture<T> future, long limitMs)
      throws ExecutionException, TimeoutException {
    try {
      return watch(future.copy()).get(Math.max(0, limitMs), TimeUnit.MILLISECONDS);
    } catch (InterruptedException error) {
      Thread.currentThread().interrupt();
      throw cancellation();
    }
  }

  /** Waits until the future has completed in any way, or the time or the call is over. */
  void pause(CompletableFuture<?> until, long limitMs) {
    try {
      await(until, Math.min(limitMs, remainingMs()));
    } catch (ExecutionException | TimeoutException | CancellationException over) {
      // The caller looks at the future, the time and isCancelled.
    }
  }

  /** Runs the application's code on this thread, and interrupts it at the limit or at a stop. */
  <T> T call(Callable<T> task, long limitMs) throws Exception {
    Thread thread = Thread.currentThread();
    AtomicBoolean isOver = new AtomicBoolean();
    CompletableFuture<Void> alarm = new CompletableFuture<>();
    CompletableFuture<Void> rung =
        alarm.handle((nothing, error) -> {
          if (!isOver.getAndSet(true)) {
            thread.interrupt();
          }
          return null;
        });
    watch(alarm.completeOnTimeout(null, limitMs, TimeUnit.MILLISECONDS));
    try {
      return task.call();
    } catch (InterruptedException error) {
      thread.interrupt();
      throw isOver.get() ? new TimeoutException("it did not return in time") : error;
    } finally {
      if (isOver.getAndSet(true)) {
        // The application must not see an interrupt that came from here.
        rung.join();
        Thread.interrupted();
      }
      alarm.complete(null);
    }
  }

  private <T> CompletableFuture<T> watch(CompletableFuture<T> future) {
    current = future;
    if (isStopped) {
      future.cancel(false);
    }
    return future;
  }
}
