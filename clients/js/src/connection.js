// The client's connection: which node and transport it uses, which token it has, whether it is alive, and when to open the next one.

import { advice, asked, blockedByProxy, newCourse } from "./course.js";
import { expiresIn } from "./credentials.js";
import { failure } from "./failure.js";
import { http } from "./http.js";
import { chance, clock } from "./wake.js";
import { ws } from "./ws.js";

/**
 * @typedef {import("./course.js").End} End @typedef {import("./credentials.js").Token} Token
 * @typedef {import("../types/index.js").Failure} Failure @typedef {Parameters<import("../types/index.js").Open>[0]} To
 * @typedef {ReturnType<typeof newConnection>} Connection
 *
 * A connection. `subs`: its topics, with the id of the `subscribe` (0 once the node has responded) and the token that it was sent with.
 * `works`: it has delivered something. `asked`: the time of the last ping, which has `grace` milliseconds; until it `heard`
 * something after that, it is in doubt, unless the ping was `routine`. `offer`: a `refresh` without a response.
 * Once no message is in flight, it closes if it is `retiring`, and gets a new token if it is `draining`.
 * @typedef {{ via: To["via"], to: To, wire: import("../types/index.js").Wire, subs: Map<import("./subscriptions.js").Topic, { id: number, token: Token, ended?: End }>,
 *   heard: number, works?: boolean, asked: number, grace: number, routine?: boolean, welcome?: any,
 *   token: Token, offer?: { id: number, token: Token, sent: number }, offerAt: number, retiring?: boolean, draining?: boolean }} Line
 */

/** A ping follows so long after a missed heartbeat, and this is the time for its response. */
const SLACK = 3e3, PING_TIMEOUT = 5e3;
/** The time for a response after the network has changed, when a broken connection is likely. */
const QUICK = 1500;
/** The time for the response to a `publish` or `refresh`, and after which an unused connection closes. */
const REQUEST_TIMEOUT = 10e3, IDLE_TIMEOUT = 10e3;

/**
 * @param {Pick<To, "urls" | "heartbeat" | "fetch" | "WebSocket" | "name"> & { transports: To["via"][], share: NonNullable<import("../types/index.js").Options["share"]> }} settings
 * @param {import("./scheduler.js").Scheduler} scheduler @param {import("./credentials.js").Tokens} tokens
 * @param {{ joins(): import("./presence/joins.js").Joins | undefined, onFrame(line: Line, frame: any): void, onLost(line: Line, end: End): void,
 *   onEnd(why: Failure): void }} client
 */
export function newConnection({ transports, share, ...settings }, { due, soon, id }, tokens, client) {
  const { urls, heartbeat, name } = settings, course = newCourse(urls.length);
  /** How often a transport may fail on first contact. */
  const allowedMisses = Math.min(2, urls.length);
  /** The transports that a proxy does not let through. @type {Set<string>} */
  const blocked = new Set();
  /** @type {Line | undefined} */
  let line;
  /** A connection with a better transport, which replaces the line once it works. @type {Line | undefined} */
  let rival;
  /** Why there is no connection. @type {Failure | undefined} */
  let why;
  let address = 0, rank = 0, misses = 0, attempt = 0, again = 0, upgrade = 0, upgradePause = 0, idleSince = 0;

  const lines = () => /** @type {Line[]} */ ([line, rival].filter(Boolean));
  const url = () => urls[address % urls.length];
  const hasJoins = () => Boolean(client.joins()?.size());

  /** @param {To["via"]} via @param {Token} token */
  function open(via, token) {
    /** @type {To} */
    const to = {
      ...settings, url: url(), via, user: token.text && token.claims.sub, onEnd: (end) => ended(me, end),
      onFrame(frame) {
        try {
          if (me === line || me === rival) hear(me, frame);
        } catch (cause) {
          ended(me, { code: "bad_response", cause });
        }
      },
    };
    /** @type {Line} */
    const me = { via, to, wire: guarded(() => share(via === "ws" ? ws : http)(to), to), subs: new Map(), heard: clock(), asked: 0, grace: 0, token, offerAt: 0 };
    me.wire.send({ type: "hello", id: id(), token: token.text || undefined, heartbeat_ms: heartbeat, client: name });
    return me;
  }

  /** Closes a connection. The next one may follow at once. @param {Line} one @param {End} [end] */
  function drop(one, end = {}) {
    one.wire.close();
    soon();
    if (one === rival) return void (rival = undefined);
    line = undefined;
    client.onLost(one, end);
  }

  /** @param {Line} one @param {End} end */
  function ended(one, end) {
    if (one === rival) drop(one);
    if (one !== line) return;
    drop(one, end);
    if (end.moved) return;
    why = failure(end);
    const now = clock(), proxied = blockedByProxy(end);
    // A page cannot see why a WebSocket was refused.
    if (proxied || (one.via === "ws" && !one.works)) blocked.add(one.via);
    const untried = proxied && transports.some((via) => !blocked.has(via));
    const next = course.end(untried ? {} : end, now, chance());
    if (!next || (next.renew && tokens.refuse(one.token, end))) return client.onEnd(why);
    // A token may expire while it waits for the network.
    if (!next.renew) one.token.stale = true;
    if (next.elsewhere) address++;
    again = now + Math.min(next.after, client.joins()?.longest(end) ?? Infinity);
    const missed = (one.subs.size || hasJoins()) && !one.works && !end.advice && !end.local && !next.renew;
    if (untried || (missed && ++misses >= allowedMisses)) {
      rank = (rank + 1) % transports.length;
      misses = 0;
    }
  }

  /** The line has delivered something. */
  function good() {
    course.good(clock());
    // A transport that has worked may fail three times.
    misses = allowedMisses - 3;
    attempt = 0;
    why = undefined;
    blocked.clear();
    upgradePause = 60e3;
    upgrade = clock() + upgradePause;
  }

  /** @param {Line} one @param {any} frame */
  function hear(one, frame) {
    const { type, code } = frame, { offer } = one;
    soon();
    if (offer && frame.id === offer.id) {
      one.offer = undefined;
      if (type !== "error") one.token = offer.token;
      else if (!/give_up|reauthenticate/.test(advice(frame))) one.offerAt = clock() + 1e3 + asked(frame);
      else if (tokens.refuse(offer.token, frame)) client.onEnd(failure(frame));
    }
    // Over HTTP this frame does not come from a node.
    if (type === "refreshed" && one.via !== "ws") return;
    one.heard = clock();
    if (type === "welcome") one.welcome = frame;
    // The refusal of a topic proves that the transport works.
    const served = type !== "error" || code === "forbidden" || (code === "unauthenticated" && !one.token.text);
    if (served) tokens.accept(one.token);
    if (served && type !== "welcome" && !one.works) {
      one.works = true;
      if (one === line) good();
    }
    if (frame.expires_in_ms && !tokens.fixed) expiresIn(one.token, frame.expires_in_ms);
    client.onFrame(one, frame);
  }

  /** Gives the connection the newest token. @param {Line} one @param {Token | undefined} token @param {boolean} inFlight */
  function refresh(one, token, inFlight) {
    one.draining = false;
    if (one.offer) return due(one.offer.sent + REQUEST_TIMEOUT) && ended(one, {});
    if (!token || token === one.token) return;
    if (token.text === one.token.text) return void (one.token = token);
    if (!due(one.offerAt)) return;
    // A node may check messages in flight against either token, and a later one could overtake one that is refused.
    one.draining = inFlight && one === line && one.via === "ws";
    if (one.draining) return;
    one.offer = { id: id(), token, sent: clock() };
    one.wire.send({ type: "refresh", id: one.offer.id, token: token.text });
  }

  /** @param {Line} one @param {number} grace @param {boolean} [routine] */
  function ping(one, grace, routine) {
    Object.assign(one, { asked: clock(), grace, routine });
    one.wire.send({ type: "ping", id: id() });
  }

  /** How long a node may be silent. @param {Line} one @returns {number} */
  const silence = ({ via, welcome }) => (via === "poll" ? 25e3 : welcome?.heartbeat_ms ?? heartbeat);

  /** Finds out whether a connection is alive. @param {Line} one @param {number} sent When the oldest message in flight left. */
  function check(one, sent) {
    const { works, heard, via } = one;
    // A member must have left a silent node before its grace is over.
    const early = via === "ws" && hasJoins();
    if (works && one.asked <= heard && (due(heard + (early ? 3e3 : silence(one)) + SLACK) || (one.asked < sent && due(sent + SLACK)))) {
      ping(one, PING_TIMEOUT, early && sent > clock());
    }
    const limit = !works ? heard + 5e3 + attempt * 500 : one.asked > heard ? one.asked + one.grace : Infinity;
    // A request that only publishes has the time that a node may take for it.
    if ((via !== "post" && due(limit)) || due(sent + REQUEST_TIMEOUT)) ended(one, works || sent < Infinity ? {} : { code: "unreachable" });
  }

  return {
    lines,
    url,
    ended,
    why: () => why,
    /** Makes the next request go to another node. */
    rotate: () => void address++,

    /**
     * Opens, replaces and closes connections.
     * @param {{ busy: boolean, held: boolean, inFlight: boolean }} needs `held`: there are subscriptions or joins.
     */
    tend({ busy, held, inFlight }) {
      const token = busy || line ? tokens.get() : undefined;
      idleSince = busy ? 0 : idleSince || clock();
      if (!line && token && due(again)) {
        attempt++;
        line = open(held ? transports[rank] : "post", token);
      }
      if (line?.works && rank && !rival && token && due(upgrade)) {
        upgrade = clock() + (upgradePause = Math.min(upgradePause * 10, 36e5));
        rival = open(transports[0], token);
      }
      for (const one of lines()) refresh(one, token, inFlight);
      if (!line) return;

      const able = line.works || line.via === "post", overtaken = rival?.works && ![...rival.subs.values()].some((sub) => sub.id);
      line.retiring = Boolean(overtaken || (held ? line.via === "post" : !able || (idleSince && due(idleSince + IDLE_TIMEOUT))));
      // Messages in flight never use two connections.
      if (!line.retiring || inFlight) return;
      line.wire.close();
      [line, rival] = [rival, undefined];
      if (line) {
        rank = 0;
        good();
      }
      soon();
    },

    /** The connection on which messages may be published now. */
    writable() {
      if (!line || line.retiring || line.draining) return undefined;
      // If all topics are paused or wait for a token, nothing will arrive that shows that the line works.
      const empty = !line.subs.size && !hasJoins();
      if (line.via === "ws") return line.works || (empty && line.welcome) ? line : undefined;
      return (line.works || empty) && line.token === tokens.get() ? line : undefined;
    },

    /** @param {number} sent When the oldest message in flight left. */
    check(sent) {
      for (const one of lines()) check(one, one === line ? sent : Infinity);
    },

    /** The network, the machine or the user is back. @param {"online" | "retry" | "slept" | "shown"} reason */
    wake(reason) {
      const now = clock(), silent = now - (line?.heard ?? now);
      if (reason !== "shown") course.reset();
      if (reason === "online" || reason === "retry") upgrade = 0;
      again = reason === "retry" ? 0 : Math.min(again, now + Math.random() * 1e3);
      soon();
      if (!line || line.via === "post") return;
      if (line.works ? silent > silence(line) + SLACK + PING_TIMEOUT : reason !== "shown" && silent > 2e3) return drop(line);
      // The timers of a hidden page are late without any sleep.
      if (!line.works || reason === "retry" || (reason === "slept" && (silent < SLACK || globalThis.document?.hidden))) return;
      ping(line, reason === "shown" ? PING_TIMEOUT : QUICK);
    },

    /** Closes all connections, since the next one must be for another user. */
    restart() {
      for (const one of lines()) drop(one);
      again = 0;
    },

    /** The page goes, and an open socket would keep it from coming back at once. Returns a connection for its last messages. */
    suspend() {
      for (const one of lines()) drop(one);
      again = Infinity;
      const token = tokens.get();
      return (line = token && open("post", token));
    },

    close() {
      for (const one of lines()) one.wire.close();
      line = rival = undefined;
    },

    /** The status without its time. @param {boolean} busy */
    status(busy) {
      const problem = tokens.problem();
      if (!line?.works) return busy ? { state: "connecting", attempt, next: line ? undefined : again, why: problem ?? why } : { state: "idle" };
      if (line.asked > line.heard && !line.routine) return { state: "checking" };
      return { state: "live", via: line.via === "post" ? "poll" : line.via, node: line.welcome?.node, ...(problem && { why: problem }) };
    },
  };
}

/**
 * A wire that ends instead of throwing, as a browser's WebSocket does for mixed content.
 * @param {() => import("../types/index.js").Wire} open @param {To} to @returns {import("../types/index.js").Wire}
 */
function guarded(open, { onEnd }) {
  /** @template T @param {() => T} action @param {string} [code] */
  const attempt = (action, code) => {
    try {
      return action();
    } catch (cause) {
      queueMicrotask(() => onEnd({ code, cause }));
      return undefined;
    }
  };
  const wire = attempt(open, "unreachable");
  return { joins: wire?.joins, send: (frame) => attempt(() => wire?.send(frame)), close: () => attempt(() => wire?.close()) };
}
