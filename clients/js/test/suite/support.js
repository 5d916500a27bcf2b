// What several parts of the suite use.

import { once } from "node:events";

export const TRANSPORTS = ["ws", "sse", "poll"];

export async function all(iterable) {
  const items = [];
  for await (const item of iterable) items.push(item);
  return items;
}

/** Returns a short text for a message or a gap. */
export const brief = (item) => (item.type === "gap" ? `gap ${item.reason}` : item.end ? `${item.data}<${item.end}>` : item.data);

export const aborted = async (signal) => signal.aborted || once(signal, "abort");

/** Returns the data of each value. */
export const dataOf = ({ values }) => Object.fromEntries([...values].map(([name, { data }]) => [name, data]));

/** Returns the options of a client that polls, and gets no response from `pause()` to `resume()`. Those polls are then repeated. */
export function pausable({ fetch }) {
  let paused, resume;
  async function gated(url, init) {
    const response = await fetch(url, init);
    if (!paused || !url.includes("/v1/poll")) return response;
    await paused;
    return gated(url, init);
  }
  return {
    options: { transports: ["poll"], fetch: gated },
    pause: () => void (paused = new Promise((done) => (resume = done))),
    resume() {
      paused = undefined;
      resume();
    },
  };
}
