// Joins over HTTP. It takes `join` and `leave` and answers as a WebSocket does, and holds an event stream or a chain of
// long polls for them. These are apart from those of topics, since one request has one `member` and one `data`.

import { advice, blockedByProxy } from "../course.js";
import { finalIfOversized, newGroups } from "../groups.js";
import { ending, nameParameter, readLines, request } from "../request.js";
import { clock, sleep } from "../wake.js";

/**
 * @typedef {import("../../types/index.js").Wire} Wire @typedef {Record<string, any>} Json
 *
 * `me`: the parameters that say who joins; `good`: those that a node took; `ids`: frames without an answer;
 * `streams`: polls cannot hold it; `changed`: when its data was set; `fresh`: no node has that data yet.
 * @typedef {{ topic: string, me: Json, good?: Json, ids: number[], streams?: boolean, changed: number, fresh?: boolean }} Seat
 */

/** Seconds that a poll waits, and that its member stays after the answer. The next poll needs no timer, so the grace will do. */
const WAIT = 25, STAY = 15;
/** How much longer than expected a node may be silent, in milliseconds. */
const SLACK = 8e3;

/**
 * The same connection, able to join.
 * @param {Wire} wire @param {Parameters<import("../../types/index.js").Open>[0]} to
 * @param {() => boolean} bare Whether it has no topics. Else only their requests tell that it lives.
 * @param {string | null} [token] @returns {Wire}
 */
export function withJoins(wire, { url, via, heartbeat, name, fetch: ask, onFrame, onEnd }, bare, token) {
  if (via === "ws" || wire.joins) return wire;
  /** @type {Map<string, Seat>} */
  const seats = new Map();
  /** What is open, by its path. @type {Map<string, AbortController>} */
  const open = new Map();
  const groups = newGroups();
  /** `ages`: the node understands `data_age_ms`. `prefersStreams`: polls are not used. */
  let planned = false, closed = false, ages = true, prefersStreams = via === "sse";

  /** Opens and ends requests until they hold the seats. Changes in one tick are combined. */
  function arrange() {
    if (planned) return;
    planned = true;
    queueMicrotask(() => {
      planned = false;
      /** @type {Map<string, Seat[]>} */
      const alike = new Map();
      for (const topic of closed ? [] : groups.select([...seats.keys()])) {
        // A request has one age, so new data goes apart until a node has it.
        const seat = /** @type {Seat} */ (seats.get(topic)), key = JSON.stringify([seat.me, seat.streams, seat.fresh]);
        alike.set(key, [...(alike.get(key) ?? []), seat]);
      }
      const length = (/** @type {Seat} */ { topic }) => String(new URLSearchParams({ join: topic })).length + 1;
      const requests = [...alike.values()].flatMap((all) => groups.split(all, length, url.length + pathOf([all[0]]).length + 40));
      const wanted = new Map(requests.map((group) => [pathOf(group), group]));
      for (const [path, stop] of open) {
        // A frame is answered by a request that began after it.
        if (wanted.get(path)?.every(({ ids }) => !ids.length)) continue;
        stop.abort();
        open.delete(path);
      }
      for (const [path, group] of wanted) if (!open.has(path)) hold(path, group);
    });
  }

  /** @param {Seat[]} group */
  function pathOf(group) {
    const [{ me, streams }] = group;
    const query = new URLSearchParams([...group.map(({ topic }) => ["join", topic]), ...Object.entries(me)]);
    return prefersStreams || streams ? `sse?${query}&heartbeat=${heartbeat / 1e3}${nameParameter(name)}` : `poll?${query}&stay=${STAY}`;
  }

  /** Each request joins again, and must not override newer data of another device. @param {Seat[]} group */
  function ageOf(group) {
    if (!ages || group[0].fresh || group[0].me.data === undefined) return "";
    return `&data_age_ms=${Math.floor(clock() - Math.min(...group.map(({ changed }) => changed)))}`;
  }

  /** @param {string} path @param {Seat[]} group */
  async function hold(path, group) {
    const stop = new AbortController(), { signal } = stop, polls = path.startsWith("poll");
    open.set(path, stop);
    /** @type {ReturnType<typeof setTimeout> | undefined} */
    let timer;
    signal.addEventListener("abort", () => clearTimeout(timer));
    /** @param {Json} why */
    const end = (why) => {
      // What is about to be arranged anew finds out for itself.
      if (signal.aborted) return;
      stop.abort();
      open.delete(path);
      if (!planned) failed(group, why, path);
    };
    const watch = () => {
      clearTimeout(timer);
      timer = setTimeout(end, (polls ? WAIT * 1e3 : heartbeat) + SLACK, {});
    };
    const alive = () => {
      if (signal.aborted) throw {};
      watch();
      for (const seat of planned ? [] : group) {
        if (groups.accept(seat.topic, seats.keys()) || seat.fresh) arrange();
        seat.good = seat.me;
        seat.fresh = undefined;
        for (const id of seat.ids.splice(0)) onFrame({ type: "joined", id, topic: seat.topic });
      }
      if (bare()) onFrame({ type: "heartbeat" });
    };
    watch();
    try {
      for (let wait = 0; polls; wait = WAIT) {
        const began = clock();
        await (await request(ask, `${url}/v1/${path}&wait=${wait}${ageOf(group)}`, token, { signal })).json();
        alive();
        // Whoever answers without waiting is not asked in a tight loop.
        if (wait && clock() - began < 1e3) await sleep(1e3);
      }
      await readLines(await request(ask, `${url}/v1/${path}${ageOf(group)}`, token, { signal }), (lines) => {
        for (const line of lines) {
          const frame = line.startsWith("data: {") && JSON.parse(line.slice(6));
          if (frame.code) throw frame;
        }
        // Until an event is whole it may be a refusal, which has the status 200 here if it may pass.
        if (lines.some((line) => !line.trim())) alive();
      });
    } catch (error) {
      end(ending(error));
    }
  }

  /** @param {Seat[]} group @param {Json} end @param {string} path */
  function failed(group, end, path) {
    if (groups.shorten(end, url + path, group.length)) return arrange();
    const why = finalIfOversized(end, url + path), what = advice(why), topics = group.map(({ topic }) => topic);
    // The node or the way to it is at fault, not the join. But where streams are known to fail, the polls go on.
    const general = !why.advice ? what !== "give_up" || bare() : why.type === "disconnect" || what === "reroute" || (what === "reauthenticate" && token);
    if (general && !group[0].streams) return onEnd(why);
    if (ages && why.code === "invalid_argument" && why.field === "data_age_ms") ages = false;
    else if (prefersStreams && blockedByProxy(why)) prefersStreams = false;
    else if (path.startsWith("poll") && why.code === "invalid_argument" && why.field === "member") {
      // Polls cannot hold a guest, and only the node knows who is one.
      for (const seat of group) seat.streams = true;
    } else {
      const blamed = groups.blame(topics, why);
      for (const seat of group) if (blamed.includes(seat.topic)) refuse(seat, { code: "cut", ...why });
    }
    arrange();
  }

  /** @param {Seat} seat @param {Json} why */
  function refuse(seat, why) {
    const { topic, good, me } = seat, ids = seat.ids.splice(0);
    // If a change is refused, the join of before holds.
    if (good && good !== me) Object.assign(seat, { me: good, fresh: undefined });
    else seats.delete(topic);
    for (const id of ids) onFrame({ ...why, type: "error", id, topic });
    if (good === me) onFrame({ ...why, type: "left", topic });
  }

  /** @param {Json} frame */
  function join({ id, topic, member, guest, data, data_age_ms: age }) {
    /** @type {Seat} */
    const seat = seats.get(topic) ?? { topic, me: { ...(member !== undefined && { member }), ...(guest && { guest }) }, ids: [], changed: 0 };
    if (seat.me.member !== member || seat.me.guest !== guest) {
      const detail = "this connection is in the topic as somebody else";
      return queueMicrotask(() => onFrame({ type: "error", id, topic, code: "invalid_argument", advice: "give_up", field: "member", detail }));
    }
    seats.set(topic, seat);
    seat.me = { ...seat.me, ...(data !== undefined && { data: JSON.stringify(data) }) };
    seat.ids.push(id);
    groups.forget(topic);
    if (data !== undefined) Object.assign(seat, { changed: clock() - (age ?? 0), fresh: age === undefined || undefined });
  }

  const stopAll = () => {
    for (const stop of open.values()) stop.abort();
    open.clear();
  };

  return {
    joins: true,
    send(frame) {
      const { type, id, topic } = frame;
      token = frame.token ?? token;
      if (type === "join") join(frame);
      else if (type === "leave") {
        seats.delete(topic);
        queueMicrotask(() => onFrame({ type: "left", id, topic }));
      } else {
        wire.send(frame);
        // A stream ends with its token, and only a new request shows at once that the node is there.
        if (type !== "refresh" && type !== "ping") return;
        if (type === "refresh") groups.forget();
        stopAll();
      }
      arrange();
    },
    close() {
      closed = true;
      stopAll();
      wire.close();
    },
  };
}
