// The client: its connection, the status, and how topics and drafts share what is open. Everything that may have to
// happen now is decided in one place, `turn`, which runs after each event and at the next time that matters.

import { advice, asked, backOff, isFinal, newCourse } from "./course.js";
import { defer, Failure, failure, guard, report } from "./failure.js";
import { http, request } from "./http.js";
import { newOutbox } from "./outbox.js";
import { above, distance, place, receive } from "./position.js";
import { newListener, show } from "./topic.js";
import { chance, clock, onWake, sleep } from "./wake.js";
import { ws } from "./ws.js";

export { above, distance, Failure };

/**
 * @typedef {import("./course.js").End} End @typedef {import("./topic.js").Topic} Topic
 * @typedef {import("./topic.js").Listener} Listener @typedef {import("../types/index.js").Status} Status
 * @typedef {import("../types/index.js").Wire} Wire
 *
 * A connection. `subs`: the topics, and the id of what asks for each, 0 once it is answered; `works`: it has delivered something; `asked`: when it was last
 * asked for a sign of life; until it `heard` something after that, it is in doubt, unless that was `routine`.
 * @typedef {{ via: string, to: Parameters<import("../types/index.js").Open>[0], wire: Wire, subs: Map<Topic, number>, heard: number, works?: boolean,
 *   asked: number, routine?: boolean, welcome?: any }} Line
 */

/** What an application learns of an ack. @param {any} frame */
const acked = ({ topic, position, reached, duplicate }) => ({ topic, position, reached, duplicate });

/** @type {typeof import("../types/index.js").connect} */
export function connect(url = globalThis.location?.origin, options = {}) {
  const { patience = 30e3, heartbeat = 15e3, token = "", name, share = (open) => open, WebSocket = globalThis.WebSocket, fetch: ask = fetch } = options;
  const getToken = typeof token === "function" ? token : () => token;
  const urls = [url].flat().map((one) => {
    if (!/^https?:/.test(one)) throw failure({ code: "invalid_argument", field: "url", detail: `${one} is not http(s)://` });
    return one.replace(/\/+$/, "");
  });
  const transports = (options.transports ?? ["ws", "sse", "poll"]).filter((via) => via !== "ws" || WebSocket);

  /** @type {Map<string, Topic>} */
  const topics = new Map();
  /** @type {Set<Listener>} */
  const listeners = new Set();
  /** @type {Set<(status: Status) => void>} */
  const watchers = new Set();
  /** How often a transport may fail on first contact. */
  const patient = Math.min(2, urls.length);
  const outbox = newOutbox(patience), course = newCourse(urls.length), gone = defer();
  /** @type {Line | undefined} */
  let line;
  /** One that may replace it. @type {Line | undefined} */
  let rival;
  /** Why there is no connection. @type {Failure | undefined} */
  let why;
  /** `undefined`: to be asked for. @type {string | null | undefined} */
  let bearer = typeof token === "string" ? token : undefined;
  /** @type {"first" | "refused"} */
  let reason = "first";
  /** @type {Promise<void> | undefined} */
  let renewing;
  /** @type {any} */
  let timer;
  /** Where this client is a member, once `fanfare-client/presence` is used. @type {import("./presence/joins.js").Joins | undefined} */
  let joins;
  let ids = 0, at = 0, rank = 0, misses = 0, attempt = 0, planned = false, closed = false;
  let again = 0, upgrade = 0, pause = 0, renewal = Infinity, idle = 0, closing = 0;
  /** @type {Status} */
  let status = { state: "idle", since: Date.now() };

  /** @param {Topic} topic */
  const of = (topic) => [...listeners].filter((me) => me.topic === topic);

  const soon = () => {
    if (!planned) queueMicrotask(turn);
    planned = true;
  };

  /** Does something until it works, or `told` throws. @param {() => any} get @param {(error: any) => void} [told] */
  async function insist(get, told = report) {
    for (let tries = 0; ; tries++) {
      try {
        return await get();
      } catch (/** @type {any} */ error) {
        if (closed) throw failure({ code: "closed" });
        told(error);
        await sleep(backOff(tries, chance()) + asked(error));
      }
    }
  }

  /** One call at a time. @param {"first" | "expiring" | "refused"} why */
  const renew = (why) => (renewing ??= (async () => {
    bearer = (await insist(() => getToken(why)).catch(() => {})) ?? null;
    renewing = undefined;
    reason = "refused";
    if (bearer === null) finish(failure({ code: "signed_out" }));
    for (const one of [line, rival]) one?.wire.send({ type: "refresh", id: ++ids, token: bearer });
    soon();
  })());

  /** @param {"ws" | "sse" | "poll" | "post"} via @returns {Line} */
  function open(via) {
    /** @type {any} */
    const me = { via, subs: new Map(), heard: clock(), asked: 0 };
    me.wire = share(via === "ws" ? ws : http)(me.to = /** @satisfies {Line["to"]} */ ({
      url: urls[at % urls.length], via, heartbeat, fetch: ask, WebSocket, onFrame: (frame) => hear(me, frame), onEnd: (end) => ended(me, end),
    }));
    me.wire.send({ type: "hello", id: ++ids, token: bearer || undefined, heartbeat_ms: heartbeat, client: name });
    return me;
  }

  /** @param {Line} one @param {End} end */
  function ended(one, end) {
    const now = clock();
    one.wire.close();
    soon();
    if (one === rival) return void (rival = undefined);
    line = undefined;
    for (const row of outbox.broken(now, end)) settle(row);
    why = failure(end);
    const next = course.end(end, now, chance());
    if (!next) return finish(why);
    if (next.renew) bearer = undefined;
    if (next.elsewhere) at++;
    again = now + Math.min(next.after, joins?.longest(end) ?? Infinity);
    if ((one.subs.size || joins?.size()) && !one.works && !end.advice && ++misses >= patient) {
      rank = (rank + 1) % transports.length;
      misses = 0;
    }
  }

  /** The connection has delivered something. */
  function good() {
    course.good(clock());
    // One that has worked may fail three times.
    misses = patient - 3;
    attempt = 0;
    why = undefined;
    pause = 60e3;
    upgrade = clock() + pause;
  }

  /** @param {Line} one @param {any} frame */
  function hear(one, frame) {
    const now = clock(), { type, id, from, head } = frame;
    one.heard = now;
    if (type === "welcome") one.welcome = frame;
    if (!one.works && !/^(welcome|error)$/.test(type)) {
      one.works = true;
      if (one === line) good();
    }
    if (frame.expires_in_ms) renewal = now + frame.expires_in_ms * (0.75 + Math.random() / 10);
    for (const item of frame.items ?? [frame]) take(one, item);

    const row = outbox.rows.has(id) && outbox.answer(id, type === "ack" ? undefined : frame, now, chance());
    if (row) row.why ? settle(row) : row.ack.yes(acked(frame));
    const taken = row !== false || joins?.hear(one, frame);
    const [topic] = (!taken && [...one.subs].find(([topic, asked]) => (id ? asked === id : topic.name === frame.topic))) || [];
    if (topic && type === "subscribed") {
      one.subs.set(topic, 0);
      topic.head = head;
      topic.renewed = false;
      topic.position ??= /** @type {string} */ (from ?? head);
      for (const me of of(topic)) if (!me.late) me.begin(topic.position, head);
    }
    // Not for a `refresh` that is refused: the next one would follow at once, and so on.
    if (frame.code && (taken || topic)) {
      if (advice(frame) === "reauthenticate") bearer = undefined;
      if (topic) refused(one, topic, frame);
    }
    soon();
  }

  /** A node does not serve a topic. @param {Line} one @param {Topic} topic @param {End} end */
  function refused(one, topic, end) {
    one.subs.delete(topic);
    topic.at = clock() + Math.random() * 2e3 + asked(end);
    const what = advice(end);
    if (isFinal(topic, what)) {
      const error = failure({ ...end, topic: topic.name });
      console.error(error);
      for (const me of of(topic)) me.end(error);
    } else if (what === "reroute" && ![...one.subs.values()].includes(0)) {
      // Another node may know more, and this one serves nothing else.
      ended(one, end);
    }
  }

  /** @param {Line} one @param {any} item */
  function take(one, item) {
    const topic = topics.get(item.topic);
    if (!topic || one.subs.get(topic) !== 0 || !/^(message|gap)$/.test(item.type)) return;
    const position = receive(/** @type {string} */ (topic.position), item);
    if (!position) return;
    topic.position = position;
    if (above(position, /** @type {string} */ (topic.head))) topic.head = position;
    for (const me of of(topic)) (me.late ?? me).push(item);
  }

  /** Tells why a draft was not acked. @param {import("./outbox.js").Row} row */
  const settle = ({ ack, unknown, why = { code: "unreachable" } }) =>
    ack.no(unknown ? failure({ code: "outcome_unknown" }, "unknown") : failure(why, "not_placed"));

  /** @param {Line} one @param {boolean} [routine] */
  const check = (one, routine) => {
    one.routine = routine;
    one.asked = clock();
    one.wire.send({ type: "ping", id: ++ids });
  };

  /** A person, the network or the machine is back. @param {Event} [event] */
  function back(event) {
    if (event?.type === "online") upgrade = 0;
    if (line?.works) check(line);
    again = Math.min(again, clock() + Math.random() * 1e3);
    soon();
  }

  /** The page goes. An open socket would keep it from coming back at once. */
  function away() {
    for (const me of listeners) me.save();
    if (line) ended(line, {});
    again = Infinity;
    line = open("post");
    for (let frame, room = 6e4; (frame = outbox.next(clock())) && (room -= JSON.stringify(frame).length) > 0; ) line.wire.send(frame);
  }

  function turn() {
    planned = false;
    clearTimeout(timer);
    if (closed) return;
    const now = clock(), needed = busy(), known = bearer !== undefined;
    let wake = Infinity;
    /** Whether it is time; else this runs again when it is. @param {number} time */
    const due = (time) => {
      if (time > now) wake = Math.min(wake, time);
      return time <= now;
    };
    if (needed && !known) renew(reason);
    if (line && due(renewal)) {
      renewal = Infinity;
      renew("expiring");
    }

    for (const topic of topics.values()) topic.full = of(topic).some((me) => me.size() >= (topic.full ? 500 : 1e3));
    idle = needed ? 0 : idle || now;
    if (!line && needed && known && due(again)) {
      attempt++;
      line = open(held() ? transports[rank] : "post");
    }
    if (line?.works && rank && !rival && due(upgrade)) {
      upgrade = now + (pause = Math.min(pause * 10, 36e5));
      rival = open(transports[0]);
    }

    for (const row of outbox.expire(now)) settle(row);
    const count = outbox.sent().length, able = line?.works || line?.via === "post", ready = rival?.works && ![...rival.subs.values()].some(Boolean);
    if (line && (ready || (held() ? line.via === "post" : !able || (idle && due(idle + 10e3))))) {
      // Drafts in flight never use two connections.
      if (!count) {
        line.wire.close();
        line = rival;
        rival = undefined;
        if (line) {
          rank = 0;
          good();
        }
        soon();
      }
    } else if (line && able && known && (!count || line.via === "ws") &&
      ![...listeners].some((me) => !me.start && !due(me.asked + 5e3))) {
      for (let frame, room = 64 - count; room-- > 0 && (frame = outbox.next(now)); ) {
        if (!line.welcome?.features?.includes("in_order")) delete frame.in_order;
        line.wire.send(frame);
      }
    }
    // Ten looks a second cost less than knowing which draft is next.
    if (outbox.rows.size) due(now + 100);
    for (const one of [line, rival]) if (one) tend(one, due);
    joins?.tend([line, rival], due, bearer);
    if (closing && (!outbox.rows.size || due(closing + 5e3))) return finish();
    tell();
    if (wake < Infinity) timer = setTimeout(turn, Math.min(wake - now, 1e9));
    // A Node process does not wait for what is idle.
    if (!needed) timer?.unref?.();
  }

  /** Asks for topics, and finds out whether a connection lives. @param {Line} one @param {(time: number) => boolean} due */
  function tend(one, due) {
    const { subs, wire, works, heard, via, welcome } = one;
    // A member must have left a silent node before its grace is over.
    const early = via === "ws" && !!joins?.size();
    const silence = via === "poll" ? 25e3 : early ? 3e3 : welcome?.heartbeat_ms ?? heartbeat, sent = (one === line && outbox.sent()[0]?.at) || Infinity;
    for (const topic of subs.keys()) {
      if (topics.get(topic.name) === topic && !topic.full) continue;
      subs.delete(topic);
      wire.send({ type: "unsubscribe", id: ++ids, topic: topic.name });
    }
    for (const topic of topics.values()) {
      if (subs.has(topic) || topic.full || via === "post" || (topic.renewed && bearer === undefined) || !due(topic.at)) continue;
      subs.set(topic, ++ids);
      wire.send({
        type: "subscribe", id: ids, topic: topic.name,
        // Streams that are opened again read it again.
        get from() {
          return topic.position ?? topic.from;
        },
      });
    }
    if (works && one.asked <= heard && (due(heard + silence + 3e3) || (one.asked < sent && due(sent + 3e3)))) check(one, early && sent > clock());
    const limit = !works ? heard + 5e3 + attempt * 500 : one.asked > heard ? one.asked + 5e3 : Infinity;
    // A request that only publishes has the time that a node may take for it.
    if ((via !== "post" && due(limit)) || due(sent + 10e3)) ended(one, works || sent < Infinity ? {} : { code: "unreachable" });
  }

  /** Tells the status, if it has changed. */
  function tell() {
    /** @type {any} */
    const next = closed ? { state: "closed", why }
      : line?.works ? line.asked > line.heard && !line.routine ? { state: "checking" } : { state: "live", via: line.via === "post" ? "poll" : line.via, node: line.welcome?.node }
      : busy() ? { state: "connecting", attempt, next: line ? undefined : again, why }
      : { state: "idle" };
    next.since = status.since;
    if (JSON.stringify(next) === JSON.stringify(status)) return;
    next.since = Date.now();
    status = next;
    for (const watcher of watchers) guard(() => watcher(status));
  }

  /** Whether something needs a connection that stays. */
  const held = () => topics.size || joins?.size();
  const busy = () => held() || outbox.rows.size;

  /** Nothing more will happen. @param {Failure} [reason] */
  function finish(reason) {
    if (closed) return;
    closed = true;
    closing = 1;
    why = reason;
    clearTimeout(timer);
    stop();
    for (const me of listeners) me.end(reason);
    joins?.end(reason);
    for (const row of outbox.rows.values()) settle({ ...row, unknown: row.unknown || row.out, why: /** @type {any} */ (reason) ?? { code: "closed" } });
    for (const one of [line, rival]) one?.wire.close();
    line = undefined;
    tell();
    gone.yes();
  }

  /** Asks any node about a topic. @param {string} route @param {string} topic @param {string} query */
  function get(route, topic, query) {
    const began = clock(), question = {};
    return insist(async () => {
      if (bearer === undefined) await renew(reason);
      const answer = await request(ask, `${urls[at % urls.length]}/v1/${route}?topic=${encodeURIComponent(topic)}&${query}`, bearer);
      return answer.json();
    }, (error) => {
      const what = advice(error);
      if (isFinal(question, what) || clock() - began > patience) throw failure({ ...error, topic });
      if (what === "reauthenticate") bearer = undefined;
      at++;
    });
  }

  /** Reads messages that exist. @param {string} topic @param {string} from @param {number} limit @param {string} [least] */
  async function read(topic, from, limit, least) {
    const { topics: all, items, more } = await get("poll", topic, `from=${from}&limit=${limit}${least ? `&min_position=${least}&wait=5` : ""}`);
    return { ...all[topic], items, more };
  }

  /** @param {string} name @param {any} start */
  function listen(name, start) {
    const me = newListener(name, start, { soon, insist, join, leave });
    listeners.add(me);
    if (closing) me.end(failure({ code: "closed" }));
    return me;
  }

  /** @param {Listener} me @param {string} from */
  async function join(me, from) {
    const known = topics.get(me.name), topic = known ?? { name: me.name, from, at: 0 };
    topics.set(me.name, topic);
    soon();
    if (!known || (!topic.position && topic.from === from)) return void (me.topic = topic);
    // Others have this topic: what is older than the position they reached is read apart.
    while (!topic.position && of(topic)[0]) await of(topic)[0].ready.promise.catch(() => {});
    if (topics.get(me.name) !== topic) return join(me, from);
    me.topic = topic;
    for (let more = from !== "latest"; more && listeners.has(me); ) {
      me.late = [];
      const page = await read(me.name, from, 1e3, topic.position);
      me.begin(page.from ?? page.head, page.head);
      me.push(...page.items);
      from = page.items.length ? place(page.items.at(-1)) : page.head;
      more = page.more;
      while (more && me.size() > 500) await sleep(50);
    }
    const late = me.late ?? [];
    me.late = undefined;
    me.begin(/** @type {string} */ (topic.position), /** @type {string} */ (topic.head));
    me.push(...late);
  }

  /** @param {Listener} me */
  function leave(me) {
    listeners.delete(me);
    if (me.topic && !of(me.topic)[0]) topics.delete(me.name);
    soon();
  }

  const stop = onWake(back, away);

  return {
    subscribe(topic, on, options = {}) {
      const me = listen(topic, options), done = defer();
      const { gap = console.warn } = options;
      (async () => {
        for await (const item of me.items) await guard(() => (item.type === "gap" ? gap(item) : on(item)));
      })().then(done.yes, done.no);
      return {
        ready: me.ready.promise,
        done: done.promise,
        get start() {
          return me.start;
        },
        get head() {
          return me.topic?.head;
        },
        close: () => me.end(),
      };
    },
    items: (topic, options = {}) => /** @type {any} */ (listen(topic, options).items),
    async publish(topic, data, { type, ...rest } = {}) {
      if (closing) throw failure({ code: "closed" }, "not_placed");
      if (outbox.rows.size >= 1e3) throw failure({ code: "too_many" }, "not_placed");
      const content = data instanceof Uint8Array ? { data_base64: btoa(data.reduce((text, byte) => text + String.fromCharCode(byte), "")) } : { data };
      const key = crypto.getRandomValues(new Uint32Array(4)).join("-"), ack = defer();
      // What the application changes later is not published.
      outbox.push(++ids, JSON.parse(JSON.stringify({ topic, key, ...rest, content_type: type, ...content })), clock(), ack);
      soon();
      return ack.promise;
    },
    async page(topic, { last = 50, before, atLeast } = {}) {
      // Before 7-300 are 50 from 7-249 on; before 7-30 only 29.
      const [epoch, offset] = (before ?? "0-0").split("-"), start = Number(offset) - last - 1;
      const limit = before && start < 0 ? last + start || 1 : last;
      let from = before ? `${epoch}-${Math.max(start, 0)}` : `last:${last}`, answer;
      /** @type {any[]} */
      const items = [];
      do {
        answer = await read(topic, from, limit - items.length, atLeast);
        items.push(...answer.items);
        from = place(items.at(-1) ?? {});
      } while (answer.more && items.length < limit);
      return {
        items: items.filter((item) => !before || above(before, place(item))).map((item) => show(item, true)),
        head: answer.head,
        more: items.length >= last && !/-1$/.test(items[0].position) && !items.some(({ reason }) => /trimmed|epoch_changed/.test(reason)),
      };
    },
    get status() {
      tell();
      return status;
    },
    watch(watcher) {
      watchers.add(watcher);
      guard(() => watcher(status));
      return () => void watchers.delete(watcher);
    },
    retry() {
      again = upgrade = 0;
      soon();
    },
    close() {
      closing ||= clock();
      for (const me of listeners) me.end();
      joins?.end();
      soon();
      return gone.promise;
    },
    // @ts-expect-error Only presence.js calls it, so that a page without presence does not load that code.
    _presence: (make) => (joins ??= make({ soon, get, id: () => ++ids, closing: () => closing })),
  };
}
