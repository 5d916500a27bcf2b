// The joins of all tabs that share a connection. To the node they are one, so it is told `leave` only when no tab is left.

import { advice, asked } from "../course.js";

/** @typedef {Record<string, any>} Json */

/** How long a topic stays joined for a tab that went without a word: it may be loading again. A node waits as long. */
const GRACE = 15_000;

/** @param {{ id(): number, send(frame: Json): void, tell(tab: string, frame: Json): void }} hub */
export function sharedJoins({ id: nextId, send, tell }) {
  /** The tabs in each topic, and whether the node has answered them. @type {Map<string, Map<string, boolean>>} */
  const topics = new Map();
  /** When a topic is left, unless a tab is in it by then. @type {Map<string, ReturnType<typeof setTimeout>>} */
  const timers = new Map();
  /** Frames without an answer. A `leave` is of no tab. @type {Map<number, { topic: string, tab?: string, id?: number }>} */
  const waiting = new Map();

  /** @param {Json} frame @param {string} [tab] */
  function forward(frame, tab) {
    const id = nextId();
    waiting.set(id, { topic: frame.topic, tab, id: frame.id });
    send({ ...frame, id });
  }

  /** @param {string} topic */
  function release(topic) {
    if (topics.get(topic)?.size || timers.has(topic)) return;
    topics.delete(topic);
    forward({ type: "leave", topic });
  }

  /** @param {string} topic @param {number} [after] Without it, the timer only ends. */
  function releaseIn(topic, after) {
    clearTimeout(timers.get(topic));
    timers.delete(topic);
    if (after === undefined) return;
    const timer = setTimeout(() => timers.delete(topic) && release(topic), after);
    /** @type {any} */ (timer).unref?.();
    timers.set(topic, timer);
  }

  return {
    /** A `join` or `leave` of a tab. @param {string} tab @param {Json} frame */
    take(tab, frame) {
      const { type, id, topic } = frame, tabs = topics.get(topic) ?? new Map();
      if (type === "join") {
        // Most likely it is the tab that was waited for.
        if (!tabs.has(tab)) releaseIn(topic);
        topics.set(topic, tabs.set(tab, tabs.get(tab) ?? false));
        return forward(frame, tab);
      }
      if (tabs.delete(tab)) release(topic);
      tell(tab, { type: "left", id, topic });
    },

    /** A tab is gone. @param {string} tab */
    lost(tab) {
      for (const [topic, tabs] of topics) if (tabs.delete(tab)) releaseIn(topic, GRACE);
    },

    /** Takes a frame of the node if it is about a join. @param {Json} frame */
    hear(frame) {
      const one = waiting.get(frame.id), topic = one?.topic ?? frame.topic, tabs = topics.get(topic);
      waiting.delete(frame.id);
      if (one?.tab) {
        if (frame.type === "joined" && tabs?.has(one.tab)) tabs.set(one.tab, true);
        if (frame.type === "error" && tabs?.get(one.tab) === false && tabs.delete(one.tab)) release(topic);
        tell(one.tab, { ...frame, id: one.id });
      } else if (one) {
        if (frame.type === "error" && advice(frame) !== "give_up") releaseIn(topic, 1000 + asked(frame));
      } else if (frame.type === "left") {
        topics.delete(topic);
        for (const tab of tabs?.keys() ?? []) tell(tab, frame);
      } else return false;
      return true;
    },

    close: () => timers.forEach((timer) => clearTimeout(timer)),
  };
}
