// The joins of one client: what the application wants, what each connection has been told, and the frames that make
// the two the same. The client calls `tend` at each of its turns, so a new connection joins again by itself.

import { advice, asked, isFinal } from "../course.js";
import { defer, failure } from "../failure.js";
import { clock } from "../wake.js";
import { withJoins } from "./requests.js";

/**
 * @typedef {import("../index.js").Line} Line @typedef {import("../course.js").End} End
 * @typedef {ReturnType<typeof defer>} Deferred @typedef {ReturnType<typeof newJoins>} Joins
 *
 * A topic that the application is in. `text`: its data as JSON; `version` counts the changes of that; `accepted`: the
 * last that a node took; `waiting`: who waits for which version; `handles`: the end of each; `at`: when to ask again.
 * @typedef {{ topic: string, member?: string, guest?: boolean, text?: string, version: number, accepted?: { text?: string },
 *   waiting: Map<Deferred, number>, handles: Set<(why?: unknown) => void>, at: number, renewed?: boolean }} Wish
 *
 * What a connection was told of a topic, and when. `id`: the frame has no answer yet; `joined`: the node has the member.
 * @typedef {{ wish: Wish, version: number, text?: string, id: number, sent: number, joined?: boolean, leaving?: boolean }} Told
 *
 * `free`: when the node's allowance of frames will be full again.
 * @typedef {{ told: Map<string, Told>, free: number }} Ledger
 */

/** A node takes a `join` or `leave` every so many milliseconds, and so many at once. */
const PACE = 500, BURST = 100;

/** @param {string} topic */
export const unsupported = (topic) =>
  failure({ code: "unsupported", topic, detail: "this cluster has no presence: upgrade its nodes, then run `fanfare cluster upgrade`" });

/** Whether the node has said that it has no presence. Over HTTP it says nothing. @param {Line} [line] */
const lacks = (line) => Boolean(line?.welcome) && !line?.welcome.features?.includes("presence");

/** @param {{ soon(): void, id(): number, closing(): unknown, get(route: string, topic: string, query: string): Promise<any> }} client */
export function newJoins({ soon, id: nextId, closing, get }) {
  /** @type {Map<string, Wish>} */
  const wishes = new Map();
  /** @type {WeakMap<Line, Ledger>} */
  const ledgers = new WeakMap();
  /** What the last node that was greeted has said. */
  let lacking = false;

  /** Ends all joins of a topic. @param {Wish} wish @param {unknown} [why] */
  function drop(wish, why) {
    if (wishes.get(wish.topic) !== wish) return;
    wishes.delete(wish.topic);
    if (why) console.error(why);
    answer(wish, Infinity, why);
    for (const end of wish.handles) end(why);
  }

  /** Tells those who wait for this version or an older one. @param {Wish} wish @param {number} version @param {unknown} [why] */
  function answer(wish, version, why) {
    for (const [waiter, wanted] of wish.waiting) {
      if (wanted > version) continue;
      wish.waiting.delete(waiter);
      if (why) waiter.no(why);
      else waiter.yes();
    }
  }

  /** Resolves once a node has the member with this data. @param {Wish} wish @param {string | undefined} text */
  function change(wish, text) {
    const waiter = defer();
    if (text !== undefined && text !== wish.text) {
      wish.text = text;
      wish.version++;
    }
    if (wish.accepted && wish.accepted.text === wish.text && !wish.waiting.size) waiter.yes();
    else wish.waiting.set(waiter, wish.version);
    soon();
    return waiter.promise;
  }

  /** @param {Line} line @param {Ledger} ledger @param {Told} told @param {End} end */
  function refused(line, { told: all }, told, end) {
    const { wish } = told, { topic, accepted } = wish;
    // A node that has just started may not know yet what its cluster can do.
    const final = isFinal(wish, advice(end)) && !(accepted && lacks(line));
    if (!told.joined || (told.leaving && final)) all.delete(topic);
    if (!final) {
      told.version = -1;
      wish.at = clock() + PACE + Math.random() * 2e3 + asked(end);
      return;
    }
    // This is how a node says that it does not know the parameter or the frame.
    const unknown = end.field === "join" || (lacks(line) && (!end.field || end.field === "type"));
    const why = unknown && end.code === "invalid_argument" && !accepted ? unsupported(topic) : failure({ ...end, topic });
    if (end.code !== "invalid_argument" || !accepted || accepted.text === told.text) return drop(wish, why);
    // Only the new data is at fault.
    console.error(why);
    answer(wish, told.version, why);
    if (wish.version === told.version) wish.text = accepted.text;
  }

  /** @param {Line} line @param {(time: number) => boolean} due @param {string | null | undefined} token */
  function tendLine(line, due, token) {
    let ledger = ledgers.get(line);
    if (!ledger) {
      ledgers.set(line, (ledger = { told: new Map(), free: 0 }));
      line.wire = withJoins(line.wire, line.to, () => !line.subs.size, token);
    }
    const { told: all } = ledger;
    /** Sends a frame, if the node will take it now. Its id, or 0. @param {Wish} wish @param {object} frame */
    const send = (wish, frame) => {
      if (!due(wish.at) || !due(ledger.free - (BURST - 1) * PACE)) return 0;
      ledger.free = Math.max(ledger.free, clock()) + PACE;
      const id = nextId();
      line.wire.send({ ...frame, id, topic: wish.topic });
      return id;
    };

    for (const [topic, told] of all) {
      if (wishes.get(topic) === told.wish || (told.leaving && told.id)) continue;
      const id = send(told.wish, { type: "leave" });
      if (id) Object.assign(told, { id, leaving: true, joined: true });
    }
    // Who has waited longest is first, so that one busy topic does not use up all frames.
    const sent = (/** @type {Wish} */ { topic }) => all.get(topic)?.sent ?? 0;
    for (const wish of [...wishes.values()].sort((a, b) => sent(a) - sent(b))) {
      const { topic, member, guest, text, version } = wish, told = all.get(topic);
      // Whatever `welcome` has said: the cluster may have been upgraded since.
      if (!told || (told.wish === wish && !told.id && told.version !== version)) {
        const id = send(wish, { type: "join", member, guest, data: text && JSON.parse(text) });
        if (id) all.set(topic, { wish, version, text, id, sent: clock(), joined: told?.joined });
      }
    }
  }

  return {
    get,
    size: () => wishes.size,
    lacking: () => lacking,

    /** The longest wait before the next attempt to connect: a member has 15 s to be back. @param {End} end */
    longest: (end) => (wishes.size ? 2e3 + Math.random() * 2e3 + asked(end) : Infinity),

    /** @param {string} topic @param {import("../../types/presence.js").Me} me @returns {import("../../types/presence.js").Membership} */
    add(topic, { member: id, guest, data }) {
      const member = id?.toString(), text = JSON.stringify(data), ready = defer(), done = defer();
      guest ||= undefined;
      /** @type {Wish} */
      const wish = wishes.get(topic) ?? { topic, member, guest, version: 0, waiting: new Map(), handles: new Set(), at: 0 };
      /** @param {unknown} [why] */
      const end = (why) => {
        for (const one of [ready, done]) why ? one.no(why) : one.yes();
        if (wish.handles.delete(end) && !wish.handles.size) drop(wish);
        soon();
      };
      if (closing()) end(failure({ code: "closed", topic }));
      else if (wish.member !== member || wish.guest !== guest) {
        const why = failure({ code: "invalid_argument", field: "member", topic, detail: "this client is in the topic as somebody else" });
        console.error(why);
        end(why);
      } else {
        wishes.set(topic, wish);
        wish.handles.add(end);
        change(wish, text).then(ready.yes, end);
      }
      return {
        ready: ready.promise,
        done: done.promise,
        update: (data) => (wish.handles.has(end) ? change(wish, JSON.stringify(data)) : done.promise),
        leave: () => end(),
      };
    },

    /** @param {(Line | undefined)[]} lines @param {(time: number) => boolean} due @param {string | null | undefined} token */
    tend(lines, due, token) {
      if (lines[0]?.welcome) lacking = lacks(lines[0]);
      // While there is no token, a new one is on its way.
      for (const line of lines) if (line && token !== undefined && (line.via === "ws" ? line.welcome : line.via !== "post")) tendLine(line, due, token);
    },

    /** Takes a frame if it is about a join. @param {Line} line @param {any} frame */
    hear(line, frame) {
      const { type, id, topic } = frame, ledger = ledgers.get(line);
      if (!ledger || !/^(joined|left|error)$/.test(type)) return false;
      const told = id ? [...ledger.told.values()].find((one) => one.id === id) : type === "left" && ledger.told.get(topic);
      if (!told) return type !== "error";
      told.id = 0;
      if (type === "joined") {
        told.joined = true;
        told.wish.renewed = false;
        told.wish.accepted = { text: told.text };
        answer(told.wish, told.version);
      } else if (type === "left") {
        ledger.told.delete(told.wish.topic);
        if (!id) refused(line, ledger, told, frame);
      } else refused(line, ledger, told, frame);
      return true;
    },

    /** The client is closed. @param {unknown} [why] */
    end(why) {
      for (const wish of wishes.values()) drop(wish, why);
    },
  };
}
