// Drafts and what becomes of them: which is sent next and how old its key is, which is sent again, when it is given
// up (docs/protocol.md, section 11, rule 4). Time and chance are arguments; times are in milliseconds.

import { advice, asked, backOff, needsToken } from "./course.js";

/**
 * @typedef {import("./course.js").End} End
 *
 * The drafts of one topic. After a refusal the first goes alone, then one more with each ack.
 * `moved`: when one was acked last; `asked`: how long nodes asked to wait since then.
 * @typedef {{ drafts: number, out: number, window: number, held?: boolean, moved: number, asked: number }} Lane
 *
 * `at`: when it is due, or was sent; `first`: since when it may be placed; `hole`: why it failed, if not through its own fault, so
 * that later messages would leave a hole; `behind`: the failed row because of which it must not be sent; `message`: the caller's.
 * @typedef {{ id: number, frame: any, lane: Lane, taken: number, at: number, first?: number, out?: boolean, unknown?: boolean,
 *   tries: number, message: any, why?: End, hole?: "timeout" | "other", behind?: Row }} Row
 */

/** From so many at a time on there is no limit. */
const OPEN = 256;

/** @param {number} patience */
export function newOutbox(patience) {
  /** In the order they were taken. @type {Map<number, Row>} */
  const rows = new Map();
  /** @type {Map<string, Lane>} */
  const lanes = new Map();

  /** When trying ends. @param {Row} row */
  const limit = ({ unknown, first, taken, lane }) =>
    unknown ? /** @type {number} */ (first) + 60e3 : Math.max(taken, lane.moved) + lane.asked + patience;

  /** There will be no other sending. @param {Row} row */
  const end = (row) => {
    rows.delete(row.id);
    if (!--row.lane.drafts) lanes.delete(row.frame.topic);
    return row;
  };

  /** The connection is gone, and drafts without an answer are due at once. Those given up. @param {number} now @param {End} [why] */
  const broken = (now, why) => {
    for (const row of rows.values()) {
      if (!row.out) continue;
      row.lane.out--;
      row.out = false;
      row.unknown ||= !why?.unsent;
      if (!row.unknown) row.first = undefined;
      row.tries++;
      row.at = now;
      row.why = why;
    }
    return expire(now);
  };

  /** What has waited too long, and what is queued behind a row that failed. @param {number} now */
  const expire = (now) => {
    /** @type {Map<Lane, Row>} */
    const failed = new Map();
    const ended = [];
    for (const row of rows.values()) {
      row.behind ??= failed.get(row.lane);
      const late = now > limit(row);
      if (row.out || !(late || row.behind)) continue;
      if (!late) row.why = { code: "earlier_failed" };
      else if (!failed.has(row.lane)) failed.set(row.lane, row);
      row.hole = late ? "timeout" : "other";
      ended.push(end(row));
    }
    return ended;
  };

  /** Makes the rows behind a failed one in its topic fail, too. @param {Row} failed @param {(row: Row) => boolean} [which] */
  const cancelBehind = (failed, which = () => true) => {
    for (const row of rows.values()) if (row.lane === failed.lane && row.id > failed.id && which(row)) row.behind ??= failed;
  };

  return {
    rows,
    broken,
    expire,
    cancelBehind,
    topics: () => [...lanes.keys()],
    /** The longest wait that a rate limit has added to the timeout of a topic. */
    longestAsked: () => Math.max(0, ...[...lanes.values()].map((lane) => lane.asked)),

    /** @param {number} id Ascending. @param {any} frame @param {number} now @param {any} [message] */
    push(id, frame, now, message) {
      const lane = lanes.get(frame.topic) ?? { drafts: 0, out: 0, window: OPEN, moved: 0, asked: 0 };
      lanes.set(frame.topic, lane);
      lane.drafts++;
      rows.set(id, { id, frame, message, lane, taken: now, at: now, tries: 0 });
    },

    /** Removes a row that will not be sent again. */
    end,

    /**
     * The next draft to send now, as a frame: of each topic only the first that waits may leave.
     * @param {number} now @param {(row: Row) => boolean} [ready]
     */
    next(now, ready = () => true) {
      const seen = new Set();
      for (const row of rows.values()) {
        const { id, lane, out, at, frame } = row;
        if (out || seen.has(lane)) continue;
        seen.add(lane);
        if (at > now || row.behind || (lane.window < OPEN && lane.out >= lane.window) || !ready(row)) continue;
        row.first ??= now;
        row.at = now;
        row.out = true;
        lane.held = false;
        return { type: "publish", id, ...frame, key_age_ms: Math.floor(now - row.first), in_order: lane.out++ > 0 };
      }
    },

    /**
     * A sending was acked, or came to this end. The draft, if there will be no other sending.
     * @param {number} id @param {End | undefined} why @param {number} now @param {number} chance
     * @param {(why: End) => boolean} [isFinal] Decides about a refusal, which a new token may fix.
     */
    answer(id, why, now, chance, isFinal = (why) => advice(why) === "give_up") {
      const row = rows.get(id);
      if (!row?.out) return undefined;
      const { lane } = row;
      lane.out--;
      row.out = false;
      row.why = why;
      if (!why) {
        lane.moved = now;
        lane.asked = 0;
        if (!lane.held) lane.window++;
        return end(row);
      }
      const unknown = why.code !== "unreachable" && why.outcome !== "not_placed";
      row.unknown ||= unknown || why.code === "idempotency_expired";
      // What is placed nowhere does not make its key older.
      if (!row.unknown) row.first = undefined;
      if (!unknown && isFinal(why)) {
        if (row.unknown || (why.advice !== "give_up" && why.status !== 413)) row.hole = "other";
        if (row.hole) cancelBehind(row);
        return end(row);
      }
      row.at = now;
      // Behind another one it fails for that one's sake.
      if ((unknown || !needsToken(why)) && ![...rows.values()].some((other) => other.lane === lane && !other.out && other.id < id)) {
        row.at += backOff(row.tries++, chance) + asked(why);
        if (why.code === "rate_limited") lane.asked += asked(why);
      }
      lane.window = 1;
      lane.held = true;
      return undefined;
    },

    /** What is in flight. */
    sent: () => [...rows.values()].filter((row) => row.out),
  };
}
