// Runs the client's `turn` after each event, and at the next deadline.

import { clock } from "./wake.js";

/** @typedef {ReturnType<typeof newScheduler>} Scheduler */

/** A busy client checks the clock at this interval, because timers may stop while the machine sleeps. */
const TICK_INTERVAL = 1e3;
/** A timer that fires this late means that the machine has slept. */
const SLEEP_THRESHOLD = 3e3;

/**
 * @param {{ turn(slept: boolean): boolean, after(): void, onError(error: unknown): void }} client
 *   `turn` returns whether the client is busy. `after` runs once the waiting calls have been checked.
 */
export function newScheduler({ turn, after, onError }) {
  /** @type {Set<{ test(): unknown, deadline: number, resolve(passed: boolean): void }>} */
  const waiters = new Set();
  /** @type {any} */
  let timer;
  let scheduled = false, stopped = false, next = Infinity, expected = Infinity, ids = 0;

  /** Returns whether the time has come. If not, it schedules a turn for that time. @param {number} time */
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
        const passed = Boolean(waiter.test());
        if (!passed && !due(waiter.deadline)) continue;
        waiters.delete(waiter);
        waiter.resolve(passed);
      }
      after();
      const active = busy || waiters.size > 0, now = clock();
      expected = active ? Math.min(next, now + TICK_INTERVAL) : Infinity;
      next = Math.min(next, expected);
      if (stopped || next === Infinity) return;
      timer = setTimeout(run, Math.min(Math.ceil(next - now), 1e9));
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
     * Waits until `test` passes, which is checked now and at each turn. Resolves to false after the deadline, or once the client
     * has ended.
     * @param {() => unknown} test @returns {Promise<boolean>}
     */
    until: (test, deadline = Infinity) => new Promise((resolve) => {
      if (test()) return resolve(true);
      if (stopped) return resolve(false);
      waiters.add({ test, deadline, resolve });
      soon();
    }),

    stop() {
      stopped = true;
      clearTimeout(timer);
      for (const { resolve } of waiters) resolve(false);
      waiters.clear();
    },
  };
}
