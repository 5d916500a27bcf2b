// Background work that ends when the operator leaves a page.

import { InvalidRequest } from "./api.js";
import { errorNotice, h, loading, update } from "./dom.js";

const REFRESH_MS = 5000;
const RETRY_MS = 2000;

/** Waits for `ms`, and then for as long as the tab is hidden, so that a forgotten tab costs nothing. @param {number} ms */
export async function pause(ms) {
  await new Promise((resolve) => setTimeout(resolve, ms));
  while (document.hidden) {
    await new Promise((resolve) => document.addEventListener("visibilitychange", resolve, { once: true }));
  }
}

/**
 * Returns a function that aborts the signal which it returned last, and returns a new one.
 * @param {AbortSignal} [parent]
 */
export function restartable(parent) {
  let controller = new AbortController();
  return () => {
    controller.abort();
    controller = new AbortController();
    return parent ? AbortSignal.any([parent, controller.signal]) : controller.signal;
  };
}

/**
 * Runs `step` until it returns false or `signal` is aborted. A failure is shown in `errors`, and retried if that can help.
 * @param {Element} errors @param {AbortSignal} signal @param {() => Promise<boolean>} step @param {number} [intervalMs]
 */
export async function repeat(errors, signal, step, intervalMs = REFRESH_MS) {
  while (!signal.aborted) {
    try {
      const again = await step();
      update(errors);
      if (!again) return;
      await pause(intervalMs);
    } catch (error) {
      if (signal.aborted) return;
      if (error instanceof InvalidRequest) return update(errors, errorNotice("Could not load this", error));
      update(errors, errorNotice("Could not load this. Retrying…", error));
      await pause(RETRY_MS);
    }
  }
}

/**
 * Returns an element that shows the result of `load` and keeps it up to date, and a function that reloads it at once.
 * @param {AbortSignal} parent @param {(signal: AbortSignal) => Promise<Child[]>} load
 * @param {boolean} [periodic] false for a request that is too expensive to repeat unasked
 */
export function panel(parent, load, periodic = true) {
  const errors = h("div");
  const content = h("div", { class: "stack" }, loading());
  const restart = restartable(parent);
  function reload() {
    const signal = restart();
    repeat(errors, signal, async () => {
      const children = await load(signal);
      signal.throwIfAborted();
      update(content, ...children);
      return periodic;
    });
  }
  reload();
  return { element: h("div", { class: "stack" }, errors, content), reload };
}
