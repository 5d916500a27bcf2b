// Runs the client's `turn` after each event, and at the next deadline.

import { SLEEP_THRESHOLD, TICK_INTERVAL } from "./limits.js";
import { clock } from "./wake.js";

/** @typedef {ReturnType<typeof newScheduler>} Scheduler */

/**
 * @param {(slept: boolean) => boolean} turn Returns whether the client is busy.
 * @param {() => void} after Runs once the waiting calls have been checked.
 * @param {(error: unknown) => void} onError
 */
export function newScheduler(turn, after, onError) {
  /** @type {Set<[test: () => unknown, deadline: number, resolve: (passed: boolean) => void]>} */
  const waiters = new Set();
  /** @type {any} */
  let timer;
  let scheduled = false,
    stopped = false,
    next = Infinity,
    expected = Infinity,
    ids = 0;

  /**
   * Returns whether the time has come. If not, it schedules a turn for that time.
   * @param {number} time
   */
  function due(time) {
    if (time <= clock()) return true;
    next = Math.min(next, time);
    return false;
  }

  function soon() {
    if (!scheduled) queueMicrotask(run);
    scheduled = true;
  }

  function run() {
    scheduled = false;
    clearTimeout(timer);
    if (stopped) return;
    next = Infinity;
    try {
      const busy = turn(clock() - expected > SLEEP_THRESHOLD);
      for (const waiter of waiters) {
        const [test, deadline, resolve] = waiter,
          passed = Boolean(test());
        if (!passed && !due(deadline)) continue;
        waiters.delete(waiter);
        resolve(passed);
      }
      after();
      const active = busy || waiters.size > 0,
        now = clock();
      expected = active ? Math.min(next, now + TICK_INTERVAL) : Infinity;
      next = Math.min(next, expected);
      if (stopped || next === Infinity) return;
      // A slow turn may have passed that time, and Node prints a warning for a negative delay.
      timer = setTimeout(run, Math.min(Math.max(0, Math.ceil(next - now)), 1e9));
      // An idle client must not keep a Node process alive.
      if (!active) timer.unref?.();
    } catch (error) {
      onError(error);
    }
  }

  return {
    due,
    soon,
    /** Returns a new frame id. */
    id: () => ++ids,

    /**
     * Waits until `test` passes, which is checked now and at each turn. Resolves to false after the deadline, or once
     * the client has ended.
     * @param {() => unknown} test
     * @returns {Promise<boolean>}
     */
    until: (test, deadline = Infinity) =>
      new Promise((resolve) => {
        if (test()) return resolve(true);
        if (stopped) return resolve(false);
        waiters.add([test, deadline, resolve]);
        soon();
      }),

    stop() {
      stopped = true;
      clearTimeout(timer);
      for (const [, , resolve] of waiters) resolve(false);
      waiters.clear();
    },
  };
}
