// The client's wildcard subscriptions. Each stream of a pattern has a connection of its own, because a session allows only a few
// patterns, and none that overlap with each other or with its topics. Listeners that start at `latest` share a stream while they
// keep up with it.

import { needsToken } from "./course.js";
import { failure } from "./failure.js";
import { isCursor, newProgress } from "./progress.js";
import { HIGH_WATERMARK, LOW_WATERMARK } from "./topic.js";

/**
 * @typedef {import("./course.js").End} End @typedef {import("./connection.js").Line} Line @typedef {import("./credentials.js").Token} Token
 * @typedef {import("./topic.js").Listener} Listener @typedef {ReturnType<typeof newPatterns>} Patterns
 *
 * `active` is the subscription whose items are delivered. `shared` means that new listeners may join, and `lost` that the
 * stream has started over.
 * @typedef {import("./subscriptions.js").Topic & { progress: ReturnType<typeof newProgress>, connection: import("./connection.js").Connection,
 *   active?: { id: number, token: Token }, shared: boolean, lost?: boolean }} Stream
 */

/** Another node may already be upgraded, so this is temporary. */
const TOO_OLD = { code: "unsupported", advice: "reroute", detail: "the node is too old for patterns: upgrade the cluster" };

/**
 * @param {import("./scheduler.js").Scheduler} scheduler @param {import("./credentials.js").Tokens} tokens
 * @param {(pattern: string, on: { onFrame(line: Line, frame: any): void, onLost(line: Line, end: End): void }) => Stream["connection"]} connect
 */
export function newPatterns({ soon, id }, tokens, connect) {
  /** @type {Set<Stream>} */
  const streams = new Set();

  /** Returns false from a logout until a node has accepted the pattern again. @param {Stream} stream */
  const checked = (stream) => stream.logouts === tokens.logouts();
  /** @param {Stream} stream */
  const wanted = (stream) => !stream.paused || !checked(stream);
  /** Returns whether a node is sending the stream now. @param {Stream} stream */
  const isLive = (stream) => stream.active?.id === 0 && stream.connection.lines()[0]?.subs.get(stream) === stream.active;

  /** @param {Listener} listener @param {string} from */
  function open({ name, after, topic: previous }, from) {
    const shared = from === "latest";
    /** @type {Stream} */
    const stream = {
      name, from, shared, listeners: new Set(), access: { ...tokens.access(name, true), after }, at: 0, logouts: previous?.logouts ?? 0,
      progress: newProgress(shared ? "" : from),
      connection: connect(name, {
        onFrame: (line, frame) => handleFrame(stream, line, frame),
        onLost({ token }, end) {
          // Nodes without public topics refuse an anonymous connection as a whole.
          if (!tokens.fixed && !token.text && end.code === "unauthenticated" && tokens.isFinal(stream.access, token, end)) reject(stream, end);
        },
      }),
    };
    streams.add(stream);
    return stream;
  }

  /** @param {Listener} listener @param {string} from */
  function attach(listener, from) {
    if (from !== "latest" && !isCursor(from)) {
      const end = { code: "invalid_argument", field: "from", detail: 'a pattern starts at "latest", or after the `cursor` of one of its items' };
      return reject({ name: listener.name, listeners: new Set([listener]) }, end);
    }
    const fits = (/** @type {Stream} */ one) => from === "latest" && one.shared && one.name === listener.name && (isLive(one) || !one.progress.cursor());
    const stream = [...streams].find(fits) ?? open(listener, from);
    stream.listeners.add(listener);
    stream.access.after = Math.max(stream.access.after, listener.after);
    listener.topic = stream;
    if (isLive(stream)) listener.begin(stream.progress.text(), "0-0");
    return soon();
  }

  /** @param {Pick<Stream, "name" | "listeners">} stream @param {End} end */
  function reject({ name, listeners }, end) {
    const error = failure({ ...end, topic: name });
    console.error(error);
    for (const listener of [...listeners]) listener.end(error);
  }

  /** @param {Stream} stream @param {Line} line @param {Token} token @param {End} given */
  function refused(stream, line, token, given) {
    const end = given.code === "invalid_argument" && /^(topic|pattern)$/.test(given.field ?? "") ? TOO_OLD : given;
    line.subs.delete(stream);
    if (end.code === "bad_cursor" && stream.progress.cursor() && [...stream.listeners].every((listener) => listener.keep || listener.start)) {
      // The application did not choose this cursor, so it could not recover from an error.
      stream.progress = newProgress();
      stream.lost = true;
      stream.connection.restart();
    } else if (tokens.isFinal(stream.access, token, end)) reject(stream, end);
    else if (!needsToken(end)) stream.connection.ended(line, end);
  }

  /** @param {Stream} stream @param {any[]} items @param {string} [cursor] */
  function deliver({ progress, listeners }, items, cursor) {
    const fresh = progress.receive(items, cursor);
    for (const listener of listeners) listener.append(fresh.length || listener.size() ? fresh : [{ cursor: progress.text() }]);
  }

  /** @param {Stream} stream @param {Line} line @param {Token} token @param {any} frame */
  function subscribed(stream, line, token, { answer, cursor, leaves_out = [] }) {
    const { progress } = stream, isNew = !progress.cursor();
    // Continuing would skip messages without a gap.
    if (!isNew && answer === "latest") return refused(stream, line, token, { code: "bad_cursor", advice: "give_up", detail: "the cursor is not of this pattern" });
    if (isNew) progress.receive([], cursor);
    Object.assign(stream, { logouts: tokens.logouts(), leavesOut: leaves_out });
    for (const listener of stream.listeners) {
      listener.begin(progress.text(), "0-0");
      listener.resume();
    }
    return isNew && stream.lost ? deliver(stream, [{ type: "gap", pattern: stream.name, reason: "bad_cursor" }]) : undefined;
  }

  /** @param {Stream} stream @param {Line} line @param {any} frame */
  function handleFrame(stream, line, frame) {
    const { type, code } = frame, sub = line.subs.get(stream);
    if (!sub) return;
    if (type === "error" && (!frame.id || frame.id === sub.id)) refused(stream, line, frame.id ? sub.token : line.token, frame);
    else if (type === "unsubscribed" && code && !sub.id) refused(stream, line, line.offer?.token ?? line.token, frame);
    else if (type === "subscribed" && frame.id === sub.id) {
      sub.id = 0;
      if (sub === stream.active) subscribed(stream, line, sub.token, frame);
    } else if (sub === stream.active && !sub.id && /^(items|message|gap|heartbeat)$/.test(type)) deliver(stream, frame.items ?? [frame], frame.cursor);
  }

  /** Pauses a stream whose listener is slow. A slow listener that shares its stream gets one of its own. @param {Stream} stream */
  function throttle(stream) {
    for (const listener of stream.listeners) {
      if (stream.listeners.size === 1) stream.paused = listener.size() >= (stream.paused ? LOW_WATERMARK : HIGH_WATERMARK);
      else if (listener.size() >= HIGH_WATERMARK && stream.progress.cursor()) {
        stream.listeners.delete(listener);
        attach(listener, stream.progress.text());
      }
    }
    stream.shared &&= !stream.paused;
  }

  /**
   * Subscribes or unsubscribes. Two streams cannot be merged, so a subscription on a second line only tests its transport, and is
   * replaced when that line takes over.
   * @param {Stream} stream @param {Line} line @param {boolean} isFirst
   */
  function sync(stream, { subs, wire, token }, isFirst) {
    const pattern = stream.name, old = subs.get(stream);
    if (old && !old.id && (!wanted(stream) || (isFirst && old !== stream.active))) {
      subs.delete(stream);
      wire.send({ type: "unsubscribe", id: id(), pattern });
    }
    if (subs.has(stream) || !wanted(stream) || !tokens.allows(stream.access, token)) return;
    const sub = { id: id(), token };
    subs.set(stream, sub);
    if (isFirst) stream.active = sub;
    wire.send({
      type: "subscribe", id: sub.id, pattern,
      // This is a getter, because a transport reads it again when it reopens a stream.
      get cursor() {
        return stream.progress.cursor();
      },
    });
  }

  return {
    attach,
    size: () => streams.size,
    connections: () => [...streams].map(({ connection }) => connection),
    statuses: () => [...streams].map((stream) => stream.connection.status(wanted(stream))),
    /** Returns whether every pattern was accepted or refused since the last logout, or cannot reach a node. */
    allChecked: () => [...streams].every((stream) => checked(stream) || stream.connection.offline()),

    reconcile() {
      for (const stream of streams) {
        const { connection } = stream;
        if (!stream.listeners.size) {
          streams.delete(stream);
          connection.close();
          continue;
        }
        throttle(stream);
        connection.reconcile({ busy: wanted(stream), held: wanted(stream), inFlight: false });
        connection.lines().forEach((line, index) => sync(stream, line, !index));
        connection.check(Infinity);
      }
    },
  };
}
