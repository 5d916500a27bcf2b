// Runs the client's `turn` after each event, and at the next time that matters.

import { clock } from "./wake.js";

/** @typedef {ReturnType<typeof newScheduler>} Scheduler */

/** A busy client looks at the clock this often, because timers may stand still while the machine sleeps. */
const TICK = 1e3;
/** A timer that is later than this means that the machine has slept. */
const SLEEP = 3e3;

/**
 * @param {{ turn(slept: boolean): boolean, after(): void, onError(error: unknown): void }} client
 *   `turn` returns whether the client is busy. `after` runs once the waiting calls have been checked.
 */
export function newScheduler({ turn, after, onError }) {
  /** @type {Set<{ test(): unknown, deadline: number, resolve(passed: boolean): void }>} */
  const waiters = new Set();
  /** @type {any} */
  let timer;
  let planned = false, stopped = false, next = Infinity, expected = Infinity, ids = 0;

  /** Whether the time has come. If not, there will be a turn when it has. @param {number} time */
  function due(time) {
    if (time <= clock()) return true;
    next = Math.min(next, time);
    return false;
  }

  function soon() {
    if (!planned) queueMicrotask(run);
    planned = true;
  }

  function run() {
    planned = false;
    clearTimeout(timer);
    if (stopped) return;
    next = Infinity;
    try {
      const busy = turn(clock() - expected > SLEEP);
      for (const waiter of waiters) {
        const passed = Boolean(waiter.test());
        if (!passed && !due(waiter.deadline)) continue;
        waiters.delete(waiter);
        waiter.resolve(passed);
      }
      after();
      const active = busy || waiters.size > 0, now = clock();
      expected = active ? Math.min(next, now + TICK) : Infinity;
      next = Math.min(next, expected);
      if (stopped || next === Infinity) return;
      timer = setTimeout(run, Math.min(Math.ceil(next - now), 1e9));
      // A Node process does not wait for an idle client.
      if (!active) timer.unref?.();
    } catch (error) {
      onError(error);
    }
  }

  return {
    due,
    soon,
    /** A new id for a frame. */
    id: () => ++ids,

    /**
     * Waits until `test` passes, which is checked now and at each turn. False after the deadline, or once the client has ended.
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
