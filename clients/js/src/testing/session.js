// The connections of a fake node, and how they respond to frames.

import { checkTopic, effectOf, MAX_PAYLOAD } from "./log.js";
import { Refusal, invalid, refusal } from "./refusal.js";
import { Memberships } from "./room.js";

/** @typedef {import("./node.js").Node} Node */
/** @typedef {import("./access.js").Access} Access */
/** @typedef {Record<string, any>} Json */

export const MAX_TOPICS = 100;

/** Returns the node's time as the protocol writes it. */
export const now = () => new Date().toISOString();

/** @param {string} topic */
export const tooManyTopics = (topic) =>
  new Refusal("limit_exceeded", `a connection has at most ${MAX_TOPICS} topics`, { topic });

/** The fields that each client frame may have. */
const FRAMES = /** @type {Record<string, string[]>} */ ({
  hello: ["token", "cursor", "heartbeat_ms", "cursors", "client"],
  subscribe: ["topic", "pattern", "cursor", "from", "min_position"],
  unsubscribe: ["topic", "pattern"],
  publish: [
    "topic",
    "data",
    "data_base64",
    "content_type",
    "event",
    "tags",
    "key",
    "key_age_ms",
    "ack",
    "expect",
    "in_order",
    "end",
    "set",
    "unset",
    "expect_value",
    "author",
  ],
  join: ["topic", "member", "guest", "data", "data_age_ms", "data_set_ms"],
  leave: ["topic"],
  refresh: ["token"],
  ping: [],
});

/**
 * Returns the cursor that resumes after some items, or after the responses to a subscription.
 * @param {Json[]} items
 */
export function cursorAfter(items) {
  const rows = items.map((item) => [item.topic, item.position ?? item.to ?? item.from ?? item.head]);
  return btoa(JSON.stringify(Object.fromEntries(rows))).replaceAll("=", "");
}

/**
 * @param {string | undefined | null} cursor
 * @returns {Record<string, string>}
 */
export function positions(cursor) {
  try {
    return cursor ? JSON.parse(atob(cursor)) : {};
  } catch {
    throw new Refusal("bad_cursor", "this is not a cursor of this node", { field: "cursor" });
  }
}

/** Publishes the drafts of one connection or batch, and keeps their order even if one is refused temporarily. */
export class Lane {
  /**
   * @param {Node} node
   * @param {Access} access
   */
  constructor(node, access) {
    this.node = node;
    this.access = access;
    /** @type {Map<string, Refusal>} */
    this.blocked = new Map();
  }

  /** @param {Json} draft */
  publish({ in_order, ...draft }) {
    const before = this.blocked.get(draft.topic);
    if (in_order && before) throw before;
    this.blocked.delete(draft.topic);
    try {
      this.access.require("publish", checkTopic(draft.topic));
      this.access.requireFor(
        { topic: draft.topic, author: draft.author, ...effectOf(draft) },
        this.node.rules.of(draft.topic),
      );
      this.node.check("publish", draft.topic);
      return this.node.publish(draft, this.access.user, this.access).ack;
    } catch (error) {
      const why = refusal(error);
      if (why.advice !== "give_up") this.blocked.set(draft.topic, why);
      throw why;
    }
  }
}

/** One connection of a client. */
export class Session {
  /**
   * @param {Node} node
   * @param {(frame: Json) => void} onFrame
   * @param {(code: number, reason: string) => void} end
   */
  constructor(node, onFrame, end) {
    this.node = node;
    this.onFrame = onFrame;
    this.end = end;
    this.stalled = false;
    this.greeted = false;
    /** @type {ReturnType<typeof setInterval> | undefined} */
    this.timer = undefined;
    /** @type {Set<string>} */
    this.topics = new Set();
    /**
     * The client has at most one pattern on a connection.
     * @type {string | undefined}
     */
    this.pattern = undefined;
    this.lane = new Lane(node, node.access(undefined));
    this.memberships = new Memberships(node);
    node.sessions.add(this);
    node.countReturn();
  }

  /**
   * @param {Json} frame
   * @param {string} [kind] The type of frames with which it is held back.
   */
  send(frame, kind = frame.type) {
    this.node.pass(kind, () => {
      if (!this.stalled && this.node.sessions.has(this)) this.onFrame(frame);
    });
  }

  /** @param {Json[]} items */
  sendItems(items) {
    this.send({ type: "items", items, ...(this.topics.size === 1 && { cursor: cursorAfter(items) }) });
  }

  /**
   * Ends the subscription to a topic if that has ended.
   * @param {string} topic
   */
  reportEnd(topic) {
    const end = this.node.logs.get(topic)?.end;
    if (end && this.topics.delete(topic))
      this.send(
        { type: "unsubscribed", topic, code: "topic_ended", advice: "give_up", end, detail: "the topic has ended" },
        "items",
      );
  }

  /** @param {Json} asked */
  subscribePattern({ id, ...asked }) {
    const { subscribed, rows } = this.node.attachPattern(asked, this.lane.access, "subscribe");
    this.pattern = subscribed.pattern;
    this.send({ type: "subscribed", ...(id && { id }), ...subscribed });
    for (const { item, cursor } of rows) this.send({ type: "items", items: [item], cursor });
  }

  /** @param {Json} asked */
  subscribe({ id, ...asked }) {
    if (this.topics.has(asked.topic))
      throw new Refusal("invalid_argument", "this topic is subscribed already", { field: "topic", topic: asked.topic });
    if (this.topics.size >= MAX_TOPICS) throw tooManyTopics(asked.topic);
    const { subscribed, items } = this.node.attach(asked, this.lane.access, "subscribe");
    this.topics.add(subscribed.topic);
    this.send({ type: "subscribed", ...(id && { id }), ...subscribed, cursor: cursorAfter([subscribed]) });
    for (let at = 0; at < items.length; at += 50) this.sendItems(items.slice(at, at + 50));
    this.reportEnd(subscribed.topic);
  }

  /**
   * Handles a frame from the client.
   * @param {string} text
   */
  handleFrame(text) {
    if (text === "ping") return this.send({ type: "pong", time: now() });
    /** @type {Json} */
    let frame;
    try {
      frame = JSON.parse(text);
    } catch {
      return this.disconnect(new Refusal("protocol_error", "a frame is one JSON object"));
    }
    if (!this.greeted && frame.type !== "hello")
      return this.disconnect(new Refusal("protocol_error", "the first frame is `hello`"));
    try {
      const { type, id, ...members } = frame;
      const known = FRAMES[type];
      if (!known) throw invalid("type", `${type} is not a type of frame`);
      const wrong = Object.keys(members).find((name) => !known.includes(name));
      if (wrong) throw invalid(wrong, "this member is not known");
      this.dispatch(type, id, members);
    } catch (error) {
      if (!this.greeted) return this.disconnect(error);
      this.send({ type: "error", id: frame.id, ...refusal(error).json(frame.type === "publish") });
    }
  }

  /**
   * @param {string} type
   * @param {number | undefined} id
   * @param {Json} members
   */
  dispatch(type, id, members) {
    if (type === "hello") return this.handleHello(id, members);
    if (type === "ping") return this.send({ type: "pong", ...(id && { id }), time: now() });
    if (!id) throw invalid("id", "this member is required");
    if (type === "subscribe" && members.pattern) return this.subscribePattern({ id, ...members });
    if (type === "subscribe") return this.subscribe({ id, ...members });
    if (type === "publish") return this.send({ type: "ack", id, ...this.lane.publish(members) });
    if (type === "refresh") return this.refresh(id, members.token);
    if (type === "join")
      return this.send({
        type: "joined",
        id,
        topic: members.topic,
        ...this.memberships.join(members, this.lane.access),
      });
    if (type === "leave") {
      this.memberships.leave(members.topic);
      return this.send({ type: "left", id, topic: members.topic });
    }
    this.topics.delete(members.topic);
    if (members.pattern) this.pattern = undefined;
    this.send({ type: "unsubscribed", id, ...members });
  }

  /**
   * Ends the subscriptions and joins that a new token does not allow.
   * @param {number} id
   * @param {string} token
   */
  refresh(id, token) {
    const access = this.node.access(token);
    if (this.node.auth && access.user !== this.lane.access.user)
      return this.disconnect(new Refusal("unauthenticated", "the token has another `sub`"));
    this.lane.access = access;
    const forbidden = { code: "forbidden", advice: "give_up", detail: "the new token does not allow this topic" };
    if (this.pattern && !access.allows("subscribe", this.pattern)) {
      this.send({ type: "unsubscribed", pattern: this.pattern, ...forbidden });
      this.pattern = undefined;
    }
    for (const topic of this.topics) {
      if (access.allows("subscribe", topic)) continue;
      this.topics.delete(topic);
      this.send({ type: "unsubscribed", topic, ...forbidden });
    }
    for (const topic of this.memberships.joins.keys()) {
      if (access.allows("presence", topic)) continue;
      this.memberships.leave(topic);
      this.send({ type: "left", topic, ...forbidden });
    }
    this.send({ type: "refreshed", id });
  }

  /**
   * @param {number | undefined} id
   * @param {Json} hello
   */
  handleHello(id, { token, heartbeat_ms = 15_000 }) {
    if (this.greeted) throw invalid("type", "`hello` came before");
    this.node.check("connect");
    this.greeted = true;
    this.lane.access = this.node.access(token);
    const limits = { max_topics: MAX_TOPICS, max_frame: 262_144, max_payload: MAX_PAYLOAD, in_flight: 64 };
    this.send({
      type: "welcome",
      ...(id && { id }),
      session: "s-1",
      node: "fake",
      time: now(),
      heartbeat_ms,
      limits,
      features: ["in_order", "presence", "data_age", "patterns", "data_set"],
    });
    this.beat(heartbeat_ms);
  }

  /** @param {number} ms */
  beat(ms) {
    this.timer = setInterval(() => this.send({ type: "heartbeat" }), ms);
    /** @type {any} */ (this.timer).unref?.();
  }

  /**
   * @param {number} code
   * @param {string} [reason]
   */
  close(code, reason = "") {
    clearInterval(this.timer);
    if (this.node.sessions.delete(this)) this.end(code, reason);
    this.memberships.lose();
  }

  /** @param {unknown} error */
  disconnect(error) {
    const why = refusal(error);
    this.send({ type: "disconnect", code: why.code, advice: why.advice, detail: why.message });
    this.node.pass("disconnect", () => this.close(why.close, why.code));
  }
}
