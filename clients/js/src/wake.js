// Time, and what tells that the machine slept, the page was away, or the network changed.

let skew = -Infinity;

/** Milliseconds that never go back. One of the two clocks may stop while the machine sleeps. */
export function clock() {
  const steady = performance.now();
  skew = Math.max(skew, Date.now() - steady);
  return steady + skew;
}

/** An integer for `backOff`. */
export const chance = () => Math.floor(Math.random() * 2 ** 53);

/** @param {number} time */
export const sleep = (time) => new Promise((done) => setTimeout(done, time));

/**
 * Calls `back` when the network or the user returns, and `away` when the page goes. The result removes the listeners.
 * @param {(reason: "online" | "shown") => void} back @param {() => void} away
 */
export function onWake(back, away) {
  const target = [globalThis, globalThis.window].find((one) => typeof one?.addEventListener === "function");
  const shown = () => globalThis.document?.hidden || back("shown");
  const handlers = Object.entries({ online: () => back("online"), pageshow: shown, resume: shown, visibilitychange: shown, pagehide: away });
  for (const [name, handler] of handlers) target?.addEventListener(name, handler, true);
  return () => {
    for (const [name, handler] of handlers) target?.removeEventListener?.(name, handler, true);
  };
}
