// The joins of one client: what the application wants, what each connection has sent, and the frames that make
// the two the same. The client calls `tend` at each of its turns, so a new connection joins again by itself.

import { refuseLossy } from "../content.js";
import { asked, needsToken } from "../course.js";
import { defer, failure } from "../failure.js";
import { clock } from "../wake.js";
import { withJoins } from "./requests.js";

/**
 * @typedef {import("../connection.js").Line} Line @typedef {import("../course.js").End} End
 * @typedef {ReturnType<typeof defer>} Deferred @typedef {ReturnType<typeof newJoins>} Joins
 *
 * A topic that the application is in. `text`: its data as JSON; `version` counts the changes of that; `accepted`: the
 * last that a node took; `waiting`: who waits for which version; `handles`: the end of each; `at`: when to ask again;
 * `changed`: when the application set the data; `sentVersion`: the last version that was sent on any connection.
 * @typedef {{ topic: string, member?: string, guest?: boolean, text?: string, version: number, accepted?: { text?: string },
 *   waiting: Map<Deferred, number>, handles: Set<(why?: unknown) => void>, at: number, changed: number, sentVersion?: number,
 *   access: import("../credentials.js").Access }} Join
 *
 * What was last sent about a topic on a connection, and when. `id`: the frame has no answer yet; `joined`: the node has the member.
 * @typedef {{ join: Join, version: number, text?: string, id: number, sent: number, joined?: boolean, leaving?: boolean,
 *   token: import("../credentials.js").Token }} SentJoin
 *
 * `free`: when the node's allowance of frames will be full again.
 * @typedef {{ byTopic: Map<string, SentJoin>, free: number }} SentJoins
 */

/** A node takes a `join` or `leave` every so many milliseconds, and so many at once. */
const PACE = 500, BURST = 100;

/** @param {string} topic */
export const unsupported = (topic) =>
  failure({ code: "unsupported", topic, detail: "this cluster has no presence: upgrade its nodes, then run `fanfare cluster upgrade`" });

/** The error for data of which JSON would lose a part. @param {string} topic @param {unknown} data */
function lossyData(topic, data) {
  try {
    JSON.stringify(data, refuseLossy);
    return undefined;
  } catch (cause) {
    return failure({ code: "invalid_argument", field: "data", topic, detail: "the member's data cannot be written as JSON", cause });
  }
}

/** Whether the node has said that it has no presence. Over HTTP it says nothing. @param {Line} [line] */
const lacks = (line) => Boolean(line?.welcome) && !line?.welcome.features?.includes("presence");

/**
 * @param {import("../scheduler.js").Scheduler} scheduler @param {import("../credentials.js").Tokens} tokens
 * @param {{ closing(): unknown, get: import("../reading.js").Reading["get"] }} client
 */
export function newJoins({ soon, due, id: nextId }, tokens, { closing, get }) {
  /** @type {Map<string, Join>} */
  const joins = new Map();
  /** @type {WeakMap<Line, SentJoins>} */
  const byLine = new WeakMap();
  /** What the last node that was greeted has said. */
  let lacking = false;

  /** Ends all joins of a topic. @param {Join} join @param {unknown} [why] @param {boolean} [expected] */
  function drop(join, why, expected) {
    if (joins.get(join.topic) !== join) return;
    joins.delete(join.topic);
    if (why && !expected) console.error(why);
    answer(join, Infinity, why);
    for (const end of join.handles) end(why);
  }

  /** Tells those who wait for this version or an older one. @param {Join} join @param {number} version @param {unknown} [why] */
  function answer(join, version, why) {
    for (const [waiter, wanted] of join.waiting) {
      if (wanted > version) continue;
      join.waiting.delete(waiter);
      if (why) waiter.no(why);
      else waiter.yes();
    }
  }

  /** Resolves once a node has the member with this data. @param {Join} join @param {string | undefined} text */
  function change(join, text) {
    const waiter = defer();
    if (text !== undefined && text !== join.text) {
      join.text = text;
      join.version++;
      join.changed = clock();
    }
    if (join.accepted && join.accepted.text === join.text && !join.waiting.size) waiter.yes();
    else join.waiting.set(waiter, join.version);
    soon();
    return waiter.promise;
  }

  /** @param {Line} line @param {SentJoins} requests @param {SentJoin} request @param {End} end */
  function refused(line, { byTopic: all }, request, end) {
    const { join } = request, { topic, accepted } = join;
    // A node that has just started may not know yet what its cluster can do.
    const final = tokens.isFinal(join.access, request.token, end) && !(accepted && lacks(line));
    if (!request.joined || (request.leaving && final)) all.delete(topic);
    if (!final) {
      request.version = -1;
      if (!needsToken(end)) join.at = clock() + PACE + Math.random() * 2e3 + asked(end);
      return;
    }
    // This is how a node says that it does not know the parameter or the frame.
    const unknown = end.field === "join" || (lacks(line) && (!end.field || end.field === "type"));
    const why = unknown && end.code === "invalid_argument" && !accepted ? unsupported(topic) : failure({ ...end, topic });
    if (end.code !== "invalid_argument" || !accepted || accepted.text === request.text) return drop(join, why);
    // Only the new data is at fault.
    console.error(why);
    answer(join, request.version, why);
    if (join.version === request.version) join.text = accepted.text;
  }

  /** The age of a join's data, so that a rejoin does not override newer data of another device. @param {Join} join @param {Line} line */
  function dataAge({ text, changed, version, sentVersion }, { via, welcome }) {
    const age = Math.floor(clock() - changed), understood = via !== "ws" || welcome.features?.includes("data_age");
    return understood && text !== undefined && (sentVersion === version || age >= 1e3) && { data_age_ms: age };
  }

  /** @param {Line} line */
  function tendLine(line) {
    const { token } = line;
    let requests = byLine.get(line);
    if (!requests) {
      byLine.set(line, (requests = { byTopic: new Map(), free: 0 }));
      line.wire = withJoins(line.wire, line.to, () => !line.subs.size, (line.offer?.token ?? token).text);
    }
    const { byTopic: all } = requests;
    /** Sends a frame, if the node will take it now. Its id, or 0. @param {Join} join @param {object} frame */
    const send = (join, frame) => {
      if (!due(join.at) || !due(requests.free - (BURST - 1) * PACE)) return 0;
      requests.free = Math.max(requests.free, clock()) + PACE;
      const id = nextId();
      line.wire.send({ ...frame, id, topic: join.topic });
      return id;
    };

    for (const [topic, request] of all) {
      if (joins.get(topic) === request.join || (request.leaving && request.id)) continue;
      const id = send(request.join, { type: "leave" });
      if (id) Object.assign(request, { id, leaving: true, joined: true });
    }
    // Who has waited longest is first, so that one busy topic does not use up all frames.
    const sent = (/** @type {Join} */ { topic }) => all.get(topic)?.sent ?? 0;
    for (const join of [...joins.values()].sort((a, b) => sent(a) - sent(b))) {
      const { topic, member, guest, text, version } = join, request = all.get(topic);
      // Whatever `welcome` has said: the cluster may have been upgraded since.
      if (request && (request.join !== join || request.id || request.version === version)) continue;
      const id = tokens.allows(join.access, token) && send(join, { type: "join", member, guest, data: text && JSON.parse(text), ...dataAge(join, line) });
      if (!id) continue;
      all.set(topic, { join, version, text, id, token, sent: clock(), joined: request?.joined });
      join.sentVersion = version;
    }
  }

  return {
    get,
    size: () => joins.size,
    topics: () => [...joins.keys()],
    lacking: () => lacking,

    /** The longest wait before the next attempt to connect: a member has 15 s to be back. @param {End} end */
    longest: (end) => (joins.size ? 2e3 + Math.random() * 2e3 + asked(end) : Infinity),

    /** @param {string} topic @param {import("../../types/presence.js").Me} me @returns {import("../../types/presence.js").Membership} */
    add(topic, { member: id, guest, data }) {
      const member = id?.toString(), text = JSON.stringify(data), ready = defer(), done = defer();
      guest ||= undefined;
      /** @type {Join} */
      const join = joins.get(topic) ?? { topic, member, guest, version: 0, waiting: new Map(), handles: new Set(), at: 0, changed: 0, access: tokens.access(topic, true) };
      /** @param {unknown} [why] */
      const end = (why) => {
        for (const one of [ready, done]) why ? one.no(why) : one.yes();
        if (join.handles.delete(end) && !join.handles.size) drop(join);
        soon();
      };
      const lossy = lossyData(topic, data);
      if (closing()) end(failure({ code: "closed", topic }));
      else if (lossy || join.member !== member || join.guest !== guest) {
        const why = lossy ?? failure({ code: "invalid_argument", field: "member", topic, detail: "this client is in the topic as somebody else" });
        console.error(why);
        end(why);
      } else {
        joins.set(topic, join);
        join.handles.add(end);
        join.access.after = Math.max(join.access.after, tokens.mark());
        change(join, text).then(ready.yes, end);
      }
      return {
        ready: ready.promise,
        done: done.promise,
        update(data) {
          if (!join.handles.has(end)) return done.promise;
          const text = JSON.stringify(data), why = lossyData(topic, data), refusal = defer();
          if (!why) return change(join, text);
          console.error(why);
          refusal.no(why);
          return refusal.promise;
        },
        leave: () => end(),
      };
    },

    /** @param {Line[]} lines */
    tend(lines) {
      if (lines[0]?.welcome) lacking = lacks(lines[0]);
      for (const line of lines) if (line.via === "ws" ? line.welcome : line.via !== "post") tendLine(line);
    },

    /** Takes a frame if it is about a join. @param {Line} line @param {any} frame */
    hear(line, frame) {
      const { type, id, topic } = frame, requests = byLine.get(line);
      if (!requests || !/^(joined|left|error)$/.test(type)) return false;
      const request = id ? [...requests.byTopic.values()].find((one) => one.id === id) : type === "left" && requests.byTopic.get(topic);
      if (!request) return type !== "error";
      request.id = 0;
      if (type === "joined") {
        request.joined = true;
        request.join.accepted = { text: request.text };
        answer(request.join, request.version);
      } else if (type === "left") {
        requests.byTopic.delete(request.join.topic);
        if (!id) refused(line, requests, { ...request, token: line.offer?.token ?? line.token }, frame);
      } else refused(line, requests, request, frame);
      return true;
    },

    /** Takes the refusal of a connection as that of each join. @param {import("../credentials.js").Token} token @param {End} end */
    refuseAll(token, end) {
      for (const join of joins.values()) if (tokens.isFinal(join.access, token, end)) drop(join, failure({ ...end, topic: join.topic }));
    },

    /** The client is closed, or its user has logged out. @param {unknown} [why] @param {boolean} [expected] It is not logged. */
    end(why, expected) {
      for (const join of joins.values()) drop(join, why, expected);
    },
  };
}
