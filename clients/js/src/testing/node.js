// A fake node: its topics, its connections, and the faults that a test injects.

import { later } from "../timing.js";
import { Access, matches } from "./access.js";
import { Expiry } from "./expiry.js";
import { Journal } from "./journal.js";
import { Log, checkTopic, parsed } from "./log.js";
import { CODES, Refusal } from "./refusal.js";
import { PREFIX, Room } from "./room.js";
import { Rules } from "./rules.js";
import { positions } from "./session.js";

/** @typedef {import("./session.js").Session} Session */
/** @typedef {Record<string, any>} Json */

// The timer is captured now, because a test may install fake timers later.
const realTimeout = globalThis.setTimeout;

/** The topics and the connections to them. */
export class Node {
  /**
   * @param {number} keep
   * @param {{ anonymous?: Json }} [auth]
   * @param {number} [maxPayload]
   */
  constructor(keep, auth, maxPayload) {
    this.keep = keep;
    this.maxPayload = maxPayload;
    this.auth = auth;
    this.journal = new Journal();
    this.rules = new Rules();
    /**
     * The timer that abandons each open topic, and its delay.
     * @type {Map<Log, { timer: ReturnType<typeof setTimeout>, ms: number }>}
     */
    this.deadlines = new Map();
    this.expiry = new Expiry(this);
    this.up = true;
    /** Counts the frames and requests sent and received. */
    this.activity = 0;
    /** The number of dropped clients that have not reconnected. */
    this.away = 0;
    /** @type {Map<string, Log>} */
    this.logs = new Map();
    /** @type {Map<string, Room>} */
    this.rooms = new Map();
    /** @type {Set<Session>} */
    this.sessions = new Set();
    /** @type {{ code: string, of: string, topic?: string, times: number }[]} */
    this.refusals = [];
    /** @type {Set<string>} */
    this.held = new Set();
    /** @type {(() => void)[]} */
    this.waiting = [];
  }

  /**
   * Sends a frame now, or on `release()` if frames of its type are held.
   * @param {string} type
   * @param {() => void} send
   */
  pass(type, send) {
    this.activity += 1;
    const kind = type === "ack" || type === "error" ? "acks" : type;
    if (this.held.has("all") || this.held.has(kind)) this.waiting.push(send);
    else queueMicrotask(send);
  }

  release() {
    this.held.clear();
    for (const send of this.waiting.splice(0)) queueMicrotask(send);
  }

  /** @param {string} topic */
  log(topic) {
    const log = this.logs.get(checkTopic(topic)) ?? new Log(topic, this.maxPayload);
    this.logs.set(topic, log);
    return log;
  }

  /**
   * Returns the members of a topic.
   * @param {string} topic
   */
  room(topic) {
    if (checkTopic(topic).length > 246)
      throw new Refusal("invalid_topic", "a topic with members has at most 246 bytes", { field: "topic" });
    const room = this.rooms.get(topic) ?? new Room(topic, (message) => this.broadcast(message));
    this.rooms.set(topic, room);
    return room;
  }

  /** @param {Json} message */
  broadcast(message) {
    for (const session of this.sessions) if (session.topics.has(message.topic)) session.sendItems([message]);
    const log = this.logs.get(message.topic);
    if (!log) return;
    this.journal.add(log, message);
    for (const session of this.sessions) session.reportEnd(log.topic);
    this.setDeadline(log, log.end || !log.head ? undefined : this.rules.of(log.topic).endAfter);
    this.expiry.schedule(log);
    for (const session of this.sessions) {
      const { pattern } = session;
      if (pattern && matches(pattern, message.topic))
        session.send({ type: "items", items: [message], cursor: this.journal.cursor(pattern) });
    }
  }

  /**
   * Replaces or cancels the time after which a topic is abandoned.
   * @param {Log} log
   * @param {number} [ms]
   */
  setDeadline(log, ms) {
    clearTimeout(this.deadlines.get(log)?.timer);
    this.deadlines.delete(log);
    // A timer cannot wait for longer than 24 days. While the node is stopped, its time does not run.
    if (ms)
      this.deadlines.set(log, { ms, timer: later(() => this.up && this.abandon(log), Math.min(ms, 2 ** 31 - 1)) });
  }

  /**
   * Ends a topic whose writer is gone.
   * @param {Log} log
   */
  abandon(log) {
    if (!this.deadlines.has(log))
      throw new RangeError(`${log.topic} is not open: it needs the rule \`end_after\`, a message, and no end`);
    this.publish({ topic: log.topic, end: "abandoned" });
  }

  /**
   * Changes the rules, and cancels the deadlines of topics that may no longer end.
   * @template T
   * @param {(rules: Rules) => T} change
   */
  changeRules(change) {
    const result = change(this.rules);
    for (const log of this.deadlines.keys()) if (!this.rules.of(log.topic).endAfter) this.setDeadline(log);
    for (const log of this.logs.values()) this.expiry.schedule(log);
    return result;
  }

  start() {
    if (this.up) return;
    for (const [log, { ms }] of [...this.deadlines]) this.setDeadline(log, ms);
    this.up = true;
    this.expiry.restart();
  }

  /**
   * @param {Json} asked
   * @param {Access} access
   * @param {"subscribe" | "history"} right
   */
  attachPattern({ pattern, cursor, from }, access, right) {
    access.require(right, pattern);
    this.check("subscribe", pattern);
    return this.journal.read(pattern, cursor || this.journal.start(pattern, from));
  }

  /** @param {{ code: string, of: string, topic?: string, times: number }} one */
  refuse(one) {
    if (!Object.hasOwn(CODES, one.code))
      throw new RangeError(`${one.code} is not a code of the protocol: ${Object.keys(CODES).join(", ")}`);
    this.refusals.push(one);
  }

  /**
   * Throws the error that a test has injected, if there is one.
   * @param {string} of
   * @param {string} [topic]
   */
  check(of, topic) {
    const at = this.refusals.findIndex((one) => one.of === of && (!one.topic || one.topic === topic));
    if (at < 0) return;
    const one = this.refusals[at];
    one.times -= 1;
    if (one.times <= 0) this.refusals.splice(at, 1);
    throw new Refusal(one.code, "this test refuses it", topic ? { topic } : {});
  }

  /**
   * @param {Json} draft
   * @param {string} [by]
   * @param {Access} [access]
   */
  publish(draft, by, access) {
    const log = this.log(draft.topic),
      rules = this.rules.of(log.topic);
    const placed = log.place(draft, by, rules, access);
    log.trim(log.head - (rules.keep ?? this.keep));
    if (!placed.duplicate) this.broadcast(placed.message);
    return placed;
  }

  /**
   * @param {string} topic
   * @param {string} position
   * @param {boolean} announce
   */
  deleteMessage(topic, position, announce) {
    const log = this.log(topic),
      announcement = log.delete(position, announce);
    log.trim(log.head - (this.rules.of(topic).keep ?? this.keep));
    if (announcement) this.broadcast(announcement);
  }

  /**
   * Returns the permissions of a token.
   * @param {string | null | undefined} token
   */
  access(token) {
    return new Access(token, this.auth);
  }

  /**
   * @param {Json} asked
   * @param {Access} access
   * @param {"subscribe" | "history"} right
   */
  attach({ topic, cursor, from = "latest", min_position: least = "0-0" }, access, right) {
    const log = String(topic).startsWith(PREFIX) ? this.room(topic.slice(PREFIX.length)).log : this.log(topic);
    access.require(right, topic);
    this.check("subscribe", topic);
    const [epoch, offset] = parsed(least);
    if (epoch > log.epoch || (epoch === BigInt(log.epoch) && offset > log.head))
      throw new Refusal("not_ready", `the head is below ${least}`, { topic });
    const { subscribed, items } = log.read(positions(cursor)[topic] ?? from),
      { slowLag } = topic.startsWith(PREFIX) ? { slowLag: undefined } : this.rules.of(topic);
    return { subscribed: { ...subscribed, ...(slowLag !== undefined && { slow_lag: slowLag }) }, items };
  }

  cut() {
    const cut = [...this.sessions];
    this.away += cut.length;
    for (const session of cut) session.close(1006);
  }

  /** Notes that a client has connected, which may be one that was cut. */
  countReturn() {
    if (this.away > 0) this.away -= 1;
  }

  async settled() {
    const end = performance.now() + 5000;
    for (let [quietTicks, seen] = [0, -1]; quietTicks < 5;) {
      await new Promise((done) => realTimeout(done, 1));
      quietTicks = this.activity === seen && !(this.up && this.away) ? quietTicks + 1 : 0;
      seen = this.activity;
      if (performance.now() > end)
        throw new Error(
          this.away
            ? "a client that was cut has not come back in 5 s: was it closed, or is the clock of the test replaced?"
            : "messages are still arriving after 5 s",
        );
    }
  }
}
