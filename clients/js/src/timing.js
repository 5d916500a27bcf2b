// When feeds and hooks notify their listeners, and when they unsubscribe.

/** How long a feed without listeners stays subscribed, so that it survives a route change. */
export const LINGER = 1000;

/** Starts a timer that does not keep a Node process alive. @param {() => void} fn @param {number} ms */
export function later(fn, ms) {
  const timer = setTimeout(fn, ms);
  /** @type {any} */ (timer).unref?.();
  return timer;
}

/**
 * Returns a function that calls `fn` once after a burst of changes, because the messages of a frame are handled one by one.
 * @param {() => void} fn
 */
export function coalesced(fn) {
  let [changes, waiting] = [0, false];
  return async () => {
    changes += 1;
    if (waiting) return;
    waiting = true;
    for (let seen = 0; seen !== changes; ) {
      seen = changes;
      for (let turn = 0; turn < 5; turn += 1) await null;
    }
    waiting = false;
    fn();
  };
}
