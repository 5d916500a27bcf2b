// A listener of a topic: its queue, and what it has processed.

import { backOff } from "./course.js";
import { defer, report } from "./failure.js";
import { keeper } from "./keep.js";
import { above, distance, place, receive, valid } from "./position.js";
import { chance, clock, sleep } from "./wake.js";

/**
 * @typedef {import("../types/index.js").Position} Position @typedef {import("../types/index.js").Start} Start
 * @typedef {ReturnType<typeof newListener>} Listener
 */

/** An item as the application sees it. @param {any} item @param {boolean} backlog */
export const show = ({ data_base64: raw, ...item }, backlog) =>
  item.type === "gap" ? item : { ...item, ...(raw !== undefined && { data: Uint8Array.from(atob(raw), (byte) => byte.charCodeAt(0)) }), backlog };

/**
 * The part of a gap that concerns a listener, since the stream that it shares may be behind it.
 * @param {{ base: Position, seen: Position }} listener @param {any} gap
 */
function partOf({ base, seen }, gap) {
  if (gap.reason === "position_ahead") return above(seen, gap.to) ? gap : undefined;
  if (!above(base, gap.from)) return gap;
  return above(gap.to, base) ? { ...gap, from: base, missed: gap.missed === null ? null : distance(base, gap.to) } : undefined;
}

/**
 * @param {string} name @param {Start} start
 * @param {{ attach(me: any, from: string): void, leave(me: any): void, soon(): void }} client
 */
export function newListener(name, { from = "latest", keep, store }, { attach, leave, soon }) {
  const ready = defer();
  /** @type {any[]} */
  let queue = [];
  let wake = () => {};
  /** Why it ended. @type {unknown} */
  let why;
  /** The head when it began. @type {any} */
  let firstHead;
  /** @type {Position | undefined} */
  let processed;
  /** @type {ReturnType<typeof keeper> | undefined} */
  let kept;
  /** @type {any} */
  let timer;

  /** @param {Position} position */
  const mark = (position) => {
    processed = position;
    if (kept) timer ||= setTimeout(me.save, 1e3);
  };

  /** Calls the application's function until it returns a position, or the listener ends. @param {() => Promise<Position>} get */
  async function load(get) {
    for (let tries = 0; !me.over; tries++) {
      try {
        return await get();
      } catch (error) {
        report(error);
        await sleep(backOff(tries, chance()));
      }
    }
    return undefined;
  }

  async function* read() {
    try {
      for (;;) {
        const item = queue.shift();
        if (!item) {
          if (why) throw why;
          if (me.over) return;
          await new Promise((go) => (wake = /** @type {any} */ (go)));
          continue;
        }
        soon();
        yield show(item, !above(place(item), firstHead));
        mark(place(item));
        if (item.type !== "gap" || typeof from !== "function") continue;
        // A function that hangs must not keep a closed subscription from ending.
        const loaded = await Promise.race([load(from), ended.promise]);
        if (!valid(loaded)) continue;
        const { seen } = me;
        me.base = me.seen = loaded;
        me.push(queue.splice(0));
        if (above(seen, me.seen)) me.seen = seen;
      }
    } finally {
      me.end();
    }
  }
  const items = read(), back = items.return.bind(items), ended = defer();
  // While the next item is awaited, a generator would put off its end.
  items.return = (value) => (me.end(), back(value));

  const me = {
    name, items, ready,
    /** Where it wants to begin, once that is known. */
    from: "",
    /** Where it began. @type {Position | undefined} */
    start: undefined,
    /** The last position that was queued, or is part of what the application loaded. @type {Position} */
    seen: "0-0",
    /** Up to here it does not depend on the shared stream: it began, loaded its data or caught up there. @type {Position} */
    base: "0-0",
    /** While it reads older messages: what the shared stream has brought meanwhile. @type {any[] | undefined} */
    late: undefined,
    /** @type {import("./subscriptions.js").Topic | undefined} */
    topic: undefined,
    /** When the application subscribed, and the number of token calls until then. */
    asked: clock(),
    after: 0,
    over: false,
    /** How many items wait. */
    size: () => queue.length,
    save() {
      clearTimeout(timer);
      timer = 0;
      if (processed) kept?.save(processed);
    },
    /** @param {any[]} items What was seen is left out. */
    push(items) {
      for (const given of me.over && !why ? [] : items) {
        const item = given.type === "gap" ? partOf(me, given) : given, position = item && receive(me.seen, item);
        if (position) queue.push(item);
        me.seen = position ?? me.seen;
        if (item?.reason === "position_ahead") me.base = me.seen;
      }
      wake();
    },
    /** A node has responded. @param {Position} start @param {Position} head */
    begin(start, head) {
      if (me.start || me.over) return;
      me.start = me.base = me.seen = start;
      firstHead = head;
      mark(start);
      ready.yes();
    },
    /** @param {unknown} [reason] */
    end(reason) {
      if (me.over) return;
      me.over = true;
      why = reason;
      if (!why) queue = [];
      me.save();
      leave(me);
      if (why) ready.no(why);
      ready.yes();
      ended.yes();
      wake();
    },
  };

  (async () => {
    if (keep) kept = keeper(keep, name, store);
    const start = (await kept?.load()) ?? (typeof from === "function" ? await load(from) : from);
    if (!me.over) attach(me, start ?? "latest");
  })().catch((error) => queueMicrotask(() => me.end(error)));
  return me;
}
