// The listeners of topics: their queues, what each has processed, and where that is kept.

import { defer, failure, guard } from "./failure.js";
import { above, place, receive, valid } from "./position.js";
import { clock } from "./wake.js";

/** @typedef {import("../types/index.js").Position} Position @typedef {import("../types/index.js").Start} Start */

/**
 * A topic as the connection knows it. `from`: where it begins; `position`: the last one received; `at`: when to ask for
 * it; `full`: a listener has too much to do.
 * @typedef {{ name: string, from: string, position?: Position, head?: Position, at: number, full?: boolean, renewed?: boolean }} Topic
 * @typedef {ReturnType<typeof newListener>} Listener
 */

/** An item as the application sees it. @param {any} item @param {boolean} backlog */
export const show = ({ data_base64: raw, ...item }, backlog) =>
  item.type === "gap" ? item : { ...item, ...(raw !== undefined && { data: Uint8Array.from(atob(raw), (byte) => byte.charCodeAt(0)) }), backlog };

/**
 * @param {string} name @param {Start} start
 * @param {{ join(me: any, from: string): Promise<void>, leave(me: any): void, soon(): void, insist(get: () => any): Promise<any> }} client
 */
export function newListener(name, { from = "latest", keep, store }, { join, leave, soon, insist }) {
  const load = typeof from === "function" && from, ready = defer();
  /** @type {any[]} */
  let queue = [];
  let over = false, wake = () => {};
  /** Why it ended. @type {unknown} */
  let why;
  /** The last one that was queued, or is part of what the application loaded. @type {Position} */
  let seen = "0-0";
  /** The head when it began. @type {any} */
  let first;
  /** @type {any} */
  let processed;
  /** @type {any} */
  let timer;

  /** @param {Position} position */
  const mark = (position) => {
    processed = position;
    if (keep) timer ||= setTimeout(me.save, 1e3);
  };

  async function* read() {
    try {
      for (;;) {
        const item = queue.shift();
        if (!item) {
          if (why) throw why;
          if (over) return;
          await new Promise((go) => (wake = /** @type {any} */ (go)));
          continue;
        }
        soon();
        yield show(item, !above(place(item), first));
        mark(place(item));
        if (item.type === "gap" && load) {
          seen = await insist(load);
          me.push(...queue.splice(0));
        }
      }
    } finally {
      me.end();
    }
  }
  const items = read(), back = items.return.bind(items);
  // While the next item is awaited, a generator would put off its end.
  items.return = (value) => (me.end(), back(value));

  /** `late`: what comes while older messages are read. */
  const me = {
    /** @type {any} */
    late: undefined,
    /** @type {any} */
    topic: undefined,
    /** Where it began. @type {any} */
    start: undefined,
    name, items, ready,
    /** Since when it waits for the first answer, or did. */
    asked: clock(),
    /** How many items wait. */
    size: () => queue.length + (me.late?.length ?? 0),
    save() {
      clearTimeout(timer);
      timer = 0;
      if (keep && processed) guard(() => store?.setItem(keep, processed));
    },
    /** @param {any[]} items What was seen is left out. */
    push(...items) {
      for (const item of items) {
        const position = receive(seen, item);
        if (position) queue.push(item);
        seen = position ?? seen;
      }
      wake();
    },
    /** A node has answered. @param {Position} start @param {Position} head */
    begin(start, head) {
      if (first) return;
      me.start = start;
      first = head;
      mark(start);
      ready.yes();
    },
    /** @param {unknown} [reason] */
    end(reason) {
      if (over) return;
      over = true;
      why = reason;
      if (!why) queue = [];
      me.save();
      leave(me);
      if (why) ready.no(why);
      ready.yes();
      wake();
    },
  };

  (async () => {
    if (keep) store ??= globalThis.document && localStorage;
    if (keep && !store) throw failure({ code: "invalid_argument", field: "store", detail: "`keep` needs one" });
    const kept = await (keep && store?.getItem(keep));
    const start = valid(kept) ? kept : load ? await insist(load) : from;
    if (!over) join(me, start).catch(me.end);
  })().catch(me.end);
  return me;
}
