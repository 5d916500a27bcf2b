// The client's topics. The listeners of a topic share one stream; a listener that needs older messages than that stream
// brings, or is too slow for it, reads pages until it has caught up.

import { advice, asked, needsToken } from "./course.js";
import { failure } from "./failure.js";
import { above, place, receive, valid } from "./position.js";
import { newListener } from "./topic.js";
import { clock } from "./wake.js";

/**
 * @typedef {import("./course.js").End} End @typedef {import("./connection.js").Line} Line
 * @typedef {import("./topic.js").Listener} Listener @typedef {import("../types/index.js").Position} Position
 *
 * A topic as the connection knows it. `from`: where its stream begins; `position`: the last one received; `acked`: that of the
 * client's own last message; `at`: when to ask for it; `paused`: its listeners have too much to do.
 * @typedef {{ name: string, from: string, listeners: Set<Listener>, access: import("./credentials.js").Access, position?: Position,
 *   head?: Position, acked?: Position, at: number, paused?: boolean }} Topic
 */

/** A listener gets no more items when so many wait, and gets them again below the second number. */
const HIGH = 1000, LOW = 500;

/**
 * @param {import("./scheduler.js").Scheduler} scheduler @param {import("./credentials.js").Tokens} tokens
 * @param {import("./connection.js").Connection} connection @param {import("./reading.js").Reading} reading
 */
export function newSubscriptions({ due, soon, until, id }, tokens, connection, reading) {
  /** @type {Map<string, Topic>} */
  const topics = new Map();
  /** Also those that do not know yet where they begin. @type {Set<Listener>} */
  const listeners = new Set();

  /** @param {Listener} me @param {string} from */
  function attach(me, from) {
    const topic = topics.get(me.name) ?? { name: me.name, from, listeners: new Set(), access: { ...tokens.access(me.name, true), after: me.after }, at: 0 };
    topics.set(me.name, topic);
    topic.listeners.add(me);
    topic.access.after = Math.max(topic.access.after, me.after);
    Object.assign(me, { topic, from });
    if (topic.position) start(me, topic, false);
    soon();
  }

  /** @param {Listener} me */
  function leave(me) {
    const { topic } = me;
    listeners.delete(me);
    soon();
    if (!topic?.listeners.delete(me)) return;
    const others = [...topic.listeners];
    if (others.length && (topic.position || others.some(({ from }) => from === topic.from))) return;
    // The stream was to begin where this listener wanted, which suits none of the others.
    topics.delete(me.name);
    topic.listeners.clear();
    for (const other of others) attach(other, other.from);
  }

  /** Begins a listener on a stream that began for another. @param {Listener} me @param {Topic} topic @param {boolean} fresh A node has just told the head. */
  function start(me, topic, fresh) {
    const { position, head, acked } = /** @type {Required<Topic>} */ (topic), { from } = me;
    // Without a stream, neither the head nor the permission is known. The next `subscribed` will tell both.
    if (!fresh && !connection.lines().some(({ subs }) => subs.get(topic)?.id === 0)) return undefined;
    if (from !== "latest") {
      const ahead = valid(from) && !above(position, from) && !above(from, head);
      return ahead ? me.begin(from, head) : catchUp(me, topic, from);
    }
    if (!fresh && position !== head) return catchUp(me, topic, from);
    const latest = acked && above(acked, head) ? acked : head;
    return me.begin(latest, latest);
  }

  /** Reads pages until the listener has reached the shared stream. @param {Listener} me @param {Topic} topic @param {string} from */
  async function catchUp(me, topic, from) {
    const limits = { deadline: Infinity, wanted: () => !me.over };
    // The stream may have begun at a position that the nodes do not have.
    const reached = () => (above(/** @type {Position} */ (topic.position), /** @type {Position} */ (topic.head)) ? topic.head : topic.position);
    me.late = [];
    try {
      for (let more = true; more; ) {
        await until(() => me.over || me.size() < LOW);
        me.late = [];
        const page = await reading.read(me.name, from, HIGH, reached, limits);
        me.begin(page.from ?? page.head, page.head);
        me.push(page.items);
        from = page.items.length ? place(page.items.at(-1)) : page.from ?? page.head;
        more = page.more || me.late.length >= HIGH;
      }
      me.base = me.seen;
      me.push(me.late);
      me.late = undefined;
    } catch (error) {
      me.end(error);
    }
  }

  /** Pauses a topic whose listeners are all slow. One slow listener among others falls behind alone. @param {Topic} topic */
  function throttle(topic) {
    const all = [...topic.listeners];
    topic.paused = all.every((me) => me.size() >= LOW) && (topic.paused || all.some((me) => me.size() >= HIGH));
    for (const me of topic.paused ? [] : all) if (me.size() >= HIGH && !me.late) catchUp(me, topic, me.seen);
  }

  /** @param {Line} line @param {any} item */
  function take(line, item) {
    const topic = topics.get(item.topic);
    if (!topic || line.subs.get(topic)?.id !== 0 || (item.type !== "message" && item.type !== "gap")) return;
    const position = receive(/** @type {Position} */ (topic.position), item);
    if (!position) return;
    topic.position = position;
    if (item.reason === "position_ahead") topic.acked = undefined;
    if (above(position, /** @type {Position} */ (topic.head))) topic.head = position;
    for (const me of topic.listeners) {
      if (!me.late && me.start) me.push([item]);
      else if (me.late && me.late.length < HIGH) me.late.push(item);
    }
  }

  /** @param {Topic} topic @param {{ from?: Position, head: Position }} frame */
  function subscribed(topic, { from, head }) {
    const first = !topic.position;
    topic.position ??= from ?? head;
    Object.assign(topic, { head, acked: undefined });
    for (const me of topic.listeners) {
      if (first && me.from === topic.from) me.begin(topic.position, head);
      else if (me.late) reading.hurry();
      else if (!me.start) start(me, topic, true);
    }
  }

  /** Ends the listeners of a topic. @param {Topic} topic @param {End} end */
  function reject(topic, end) {
    const error = failure({ ...end, topic: topic.name });
    console.error(error);
    // A bad `from` concerns only those that gave it.
    for (const me of [...topic.listeners]) if (end.field !== "from" || topic.position || me.from === topic.from) me.end(error);
  }

  /** A node does not serve a topic. @param {Line} line @param {Topic} topic @param {import("./credentials.js").Token} token @param {End} end */
  function refused(line, topic, token, end) {
    line.subs.delete(topic);
    if (tokens.isFinal(topic.access, token, end)) return reject(topic, end);
    if (needsToken(end)) return;
    topic.at = clock() + Math.random() * 2e3 + asked(end);
    // Another node may know more, and this one serves nothing else.
    if (advice(end) === "reroute" && [...line.subs.values()].every((sub) => sub.id)) connection.ended(line, end);
  }

  /** Makes a connection's topics those that are wanted. @param {Line} line */
  function sync({ subs, wire, via, token }) {
    for (const topic of subs.keys()) {
      if (topics.get(topic.name) === topic && !topic.paused) continue;
      subs.delete(topic);
      wire.send({ type: "unsubscribe", id: id(), topic: topic.name });
    }
    for (const topic of via === "post" ? [] : topics.values()) {
      if (subs.has(topic) || topic.paused || !tokens.allows(topic.access, token) || !due(topic.at)) continue;
      const sub = { id: id(), token };
      subs.set(topic, sub);
      wire.send({
        type: "subscribe", id: sub.id, topic: topic.name,
        // Streams that are opened again read it again.
        get from() {
          return topic.position ?? topic.from;
        },
      });
    }
  }

  return {
    size: () => topics.size,
    topics: () => [...listeners].map(({ name }) => name),

    /** @param {string} name @param {import("../types/index.js").Start} options */
    listen(name, options) {
      const me = newListener(name, options, { attach, leave, soon });
      me.after = tokens.mark();
      listeners.add(me);
      return me;
    },

    tend() {
      for (const topic of topics.values()) throttle(topic);
      for (const line of connection.lines()) sync(line);
    },

    /** When the oldest subscription began that later messages wait for. @param {number} longest The longest wait. */
    unreadySince(longest) {
      let since = Infinity;
      for (const me of listeners) if (!me.start && !me.topic?.access.denied && !due(me.asked + longest)) since = Math.min(since, me.asked);
      return since;
    },

    /** Takes items and the responses about topics. @param {Line} line @param {any} frame */
    hear(line, frame) {
      const { type, id } = frame;
      if (!/^(subscribed|unsubscribed|error)$/.test(type)) {
        for (const item of frame.items ?? [frame]) take(line, item);
        return;
      }
      const found = [...line.subs].find(([topic, sub]) => (id ? sub.id === id : topic.name === frame.topic));
      if (!found) return;
      const [topic, sub] = found, newest = line.offer?.token ?? line.token;
      if (type === "subscribed") {
        sub.id = 0;
        subscribed(topic, frame);
      } else if (type === "unsubscribed" && sub.id) {
        // Only the response tells whether this is about an earlier subscription.
        if (frame.code) sub.ended = frame;
      } else if (frame.code === "invalid_argument" && sub.ended) {
        // That is how an older node responds when a new token has ended the subscription meanwhile.
        refused(line, topic, newest, sub.ended);
      } else if (frame.code) refused(line, topic, id ? sub.token : newest, frame);
    },

    /** @param {import("../types/index.js").Ack} ack */
    acked({ topic: name, position }) {
      const topic = topics.get(name);
      if (topic && position && !(topic.acked && above(topic.acked, position))) topic.acked = position;
    },

    /** Takes the refusal of a connection as that of each topic. @param {import("./credentials.js").Token} token @param {End} end */
    refuseAll(token, end) {
      for (const topic of [...topics.values()]) if (tokens.isFinal(topic.access, token, end)) reject(topic, end);
    },

    save() {
      for (const me of listeners) me.save();
    },

    /** @param {unknown} [why] */
    end(why) {
      for (const me of [...listeners]) me.end(why);
    },
  };
}
