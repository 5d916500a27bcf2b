// Simulated time and seeded random numbers, for everything in the process.

import { setImmediate } from "node:timers/promises";

/** Replaces the timers, the clocks and `Math.random` until `restore` is called. */
export function simulate(seed) {
  const timers = new Set();
  let now = 0, state = seed * 7919;
  const replacements = [
    [globalThis, "setTimeout", (fn, ms = 0, ...args) => {
      const timer = { at: now + Math.max(Math.ceil(ms), 1), fire: () => fn(...args) };
      timers.add(timer);
      return timer;
    }],
    [globalThis, "clearTimeout", (timer) => timers.delete(timer)],
    [Date, "now", () => 4e12 + now],
    [performance, "now", () => now],
    [Math, "random", () => (state = (state * 48271) % 2147483647) / 2147483647],
  ];
  const originals = replacements.map(([owner, name]) => [owner, name, owner[name]]);
  const install = (list) => list.forEach(([owner, name, value]) => (owner[name] = value));
  install(replacements);

  return {
    restore: () => install(originals),
    /** Fires the timers of this period in order, and lets promises settle after each. */
    async pass(ms) {
      const end = now + ms;
      for (;;) {
        await setImmediate();
        let next;
        for (const timer of timers) if (timer.at <= end && !(next?.at <= timer.at)) next = timer;
        now = next?.at ?? end;
        if (!next) return;
        timers.delete(next);
        next.fire();
      }
    },
  };
}
