// The `fetch` of a fake node: batches, polls, event streams, history, state, deletions, rules and member lists.

import { Refusal, invalid, refusal } from "./refusal.js";
import { Memberships } from "./room.js";
import { Lane, MAX_TOPICS, Session, cursorAfter, now, positions, tooManyTopics } from "./session.js";
import { checkName } from "./values.js";

/** @typedef {import("./node.js").Node} Node */
/**
 * @typedef {{ url: URL, access: import("./access.js").Access, body: string, headers: Headers, signal?: AbortSignal
 *   | null }} RequestContext
 */
/** @typedef {Record<string, any>} Json */

const JSON_TYPE = { "Content-Type": "application/json" };

/**
 * @param {Refusal} why
 * @param {boolean} publish
 */
function problem(why, publish) {
  const body = { type: `/v1/errors/${why.code}`, title: why.code, status: why.status, ...why.json(publish) };
  return new Response(`${JSON.stringify(body)}\n`, {
    status: why.status,
    headers: { "Content-Type": "application/problem+json" },
  });
}

/**
 * @param {Node} node
 * @param {RequestContext} asked
 */
function batch(node, { access, body }) {
  const lane = new Lane(node, access);
  const responses = body
    .split("\n")
    .filter(Boolean)
    .map((line, index) => {
      try {
        return { index, ack: lane.publish({ in_order: true, ...JSON.parse(line) }) };
      } catch (error) {
        const why =
          error instanceof SyntaxError ? new Refusal("invalid_argument", "a line is a JSON object") : refusal(error);
        return { index, error: { status: why.status, ...why.json(true) } };
      }
    });
  const text = responses.map((answer) => `${JSON.stringify(answer)}\n`).join("");
  return new Response(text, { headers: { "Content-Type": "application/x-ndjson" } });
}

/**
 * Runs a check for one topic of a request, and names that topic in its error.
 * @template T
 * @param {string} topic
 * @param {() => T} check
 */
function naming(topic, check) {
  try {
    return check();
  } catch (error) {
    if (refusal(error).code === "invalid_topic") refusal(error).more.topic = topic;
    throw error;
  }
}

/**
 * Returns the read request for each topic in the URL.
 * @param {URL} url
 * @param {string} otherwise
 */
function wanted({ searchParams }, otherwise) {
  const [topics, froms] = [searchParams.getAll("topic"), searchParams.getAll("from")];
  if (!topics.length && !searchParams.has("join") && !searchParams.has("pattern"))
    throw invalid("topic", "this parameter is required");
  if (topics.length > MAX_TOPICS) throw tooManyTopics(topics[MAX_TOPICS]);
  if (froms.length > 1 && froms.length !== topics.length) throw invalid("from", "once, or once for each topic");
  const [cursor, min_position] = [searchParams.get("cursor"), searchParams.get("min_position") ?? undefined];
  return topics.map((topic, index) => ({ topic, cursor, min_position, from: froms[index] ?? froms[0] ?? otherwise }));
}

/**
 * Joins either all topics that a request names, or none.
 * @param {Node} node
 * @param {RequestContext} asked
 * @param {boolean} polls
 */
function joinAll(node, { url: { searchParams }, access }, polls) {
  const memberships = new Memberships(node),
    text = searchParams.get("data");
  /** @type {Json} */
  const me = { member: searchParams.get("member") ?? undefined, guest: searchParams.get("guest") === "true" };
  me.data_age_ms = Number(searchParams.get("data_age_ms"));
  try {
    if (text !== null) me.data = JSON.parse(text);
  } catch {
    throw invalid("data", "this is not JSON");
  }
  const joins = searchParams
    .getAll("join")
    .map((topic) => naming(topic, () => memberships.check({ ...me, topic }, access)));
  if (polls && joins.some(({ id }) => id === undefined)) throw invalid("member", "a poll can only join with an id");
  for (const one of joins) memberships.take(one);
  return memberships;
}

/**
 * @param {Node} node
 * @param {RequestContext} asked
 */
function members(node, { url: { searchParams }, access }) {
  const [topic, only, after] = [
    searchParams.get("topic") ?? "",
    searchParams.getAll("member"),
    searchParams.get("after"),
  ];
  const limit = Number(searchParams.get("limit") ?? 100);
  if (!(limit >= 0 && limit <= 1000)) throw invalid("limit", "0 to 1000");
  if (only.length > 100 || (only.length && after !== null))
    throw invalid("member", "up to 100 times, and not with `after`");
  const list = node.room(topic).list();
  access.require("presence", topic);
  const all = list.members.filter(({ id }) => (only.length ? only.includes(id) : id > (after ?? "")));
  return new Response(
    `${JSON.stringify({ topic, ...list, members: all.slice(0, limit), more: all.length > limit })}\n`,
    { headers: JSON_TYPE },
  );
}

/**
 * Waits for the next items of some topics, or resolves with none after `ms`.
 * @param {Node} node
 * @param {Json[]} asked
 * @param {number} ms
 * @param {AbortSignal | null} [signal]
 */
function next(node, asked, ms, signal) {
  return new Promise((done, fail) => {
    const session = new Session(
      node,
      (frame) => frame.type === "items" && finish(done, frame.items),
      () => finish(fail, new TypeError("the connection was cut")),
    );
    const timer = setTimeout(() => session.stalled || finish(done, []), ms);
    /** @type {any} */ (timer).unref?.();
    /**
     * @param {(value: any) => void} then
     * @param {unknown} value
     */
    function finish(then, value) {
      clearTimeout(timer);
      signal?.removeEventListener("abort", abort);
      then(value);
      node.sessions.delete(session);
    }
    const abort = () => finish(fail, signal?.reason);
    signal?.addEventListener("abort", abort);
    for (const { topic } of asked) session.topics.add(topic);
    session.pattern = asked[0]?.pattern;
  });
}

/**
 * @param {Node} node
 * @param {RequestContext} asked
 */
async function poll(node, asked) {
  const stay = Number(asked.url.searchParams.get("stay") ?? 75);
  if (!(stay >= 0 && stay <= 300)) throw invalid("stay", "0 to 300 seconds");
  const memberships = joinAll(node, asked, true);
  try {
    return await (asked.url.searchParams.has("pattern") ? patternPage : page)(node, asked);
  } finally {
    memberships.lose(stay * 1000);
  }
}

/**
 * @param {Node} node
 * @param {RequestContext} asked
 */
async function patternPage(node, { url, access, signal }) {
  const { pattern, cursor, from, wait = 0, limit = 100 } = Object.fromEntries(url.searchParams);
  const { subscribed, rows: backlog } = node.attachPattern({ pattern, cursor, from }, access, "history");
  if (!backlog.length && Number(wait)) await next(node, [{ pattern }], Number(wait) * 1000, signal);
  const { rows } = node.journal.read(pattern, subscribed.cursor),
    sent = rows.slice(0, Number(limit));
  const patterns = {
    [pattern]: {
      answer: subscribed.answer,
      ...(!cursor && subscribed.answer === "recovered" && { cursor: subscribed.cursor }),
    },
  };
  return json({
    topics: {},
    patterns,
    items: sent.map(({ item }) => item),
    more: rows.length > sent.length,
    cursor: (sent.at(-1) ?? subscribed).cursor,
  });
}

/**
 * @param {Node} node
 * @param {RequestContext} asked
 */
async function page(node, { url, access, headers, signal }) {
  const wait = Number(url.searchParams.get("wait") ?? 0);
  const limit = Number(url.searchParams.get("limit") ?? 100);
  const asked = wanted(url, wait ? "latest" : "last:20");
  const read = asked.map((one) => naming(one.topic, () => node.attach(one, access, "history")));
  const responses = read.map(({ subscribed }) => subscribed);
  const all = read.flatMap(({ items }) => items);
  const isImmediate = all.length > 0 || !wait;
  const items = isImmediate ? all.slice(0, limit) : await next(node, asked, wait * 1000, signal);
  // A topic without items keeps its start position.
  const cursor = cursorAfter([...responses, ...items]);
  const etag = `W/"j-${cursor}"`;
  if (headers.get("If-None-Match") === etag) return new Response(null, { status: 304, headers: { ETag: etag } });
  const then = new URLSearchParams(asked.map(({ topic }) => ["topic", topic]));
  for (const name of ["limit", "wait", "join", "member", "data", "stay"])
    for (const value of url.searchParams.getAll(name)) then.append(name, value);
  then.set("cursor", cursor);
  const reached = positions(cursor);
  const topics = Object.fromEntries(
    responses.map(({ topic, ...subscribed }) => {
      const log = node.logs.get(topic);
      return [topic, { ...subscribed, ...(log?.end && reached[topic] === log.at(log.head) && { end: log.end }) }];
    }),
  );
  // A client whose topics have all ended opens no session, which would otherwise show that it is back.
  if (isImmediate && Object.values(topics).every(({ end }) => end)) node.countReturn();
  const body = { topics, items, more: all.length > items.length && all.length > limit, cursor };
  return new Response(`${JSON.stringify(body)}\n`, {
    headers: { ...JSON_TYPE, ETag: etag, Link: `</v1/poll?${then}>; rel="next"` },
  });
}

/**
 * @param {Node} node
 * @param {RequestContext} request
 */
function stream(node, request) {
  const { url, access, signal } = request;
  const asked = wanted(url, "latest");
  // A refusal needs its HTTP status, so each topic is checked before the stream starts.
  for (const one of asked) naming(one.topic, () => node.attach(one, access, "subscribe"));
  const { pattern, cursor, from } = Object.fromEntries(url.searchParams);
  if (pattern) node.attachPattern({ pattern, cursor, from }, access, "subscribe");
  const memberships = joinAll(node, request, false);
  const utf8 = new TextEncoder();
  /** @type {Session} */
  let session;
  const body = new ReadableStream({
    start(out) {
      const write = (/** @type {string} */ text) => out.enqueue(utf8.encode(text));
      const event = (/** @type {Json} */ item) => {
        const name = item.type === "message" ? item.event : `$${item.type}`;
        write(`${name ? `event: ${name}\n` : ""}data: ${JSON.stringify(item)}\n\n`);
      };
      let remaining = asked.length + Number(Boolean(pattern)) + memberships.joins.size;
      session = new Session(
        node,
        (frame) => {
          if (pattern && frame.cursor) write(`id: ${frame.cursor}\n`);
          if (frame.type === "heartbeat") write(": hb\n\n");
          else (frame.type === "items" ? frame.items : [frame]).forEach(event);
          if (frame.code === "topic_ended" && !--remaining) session.close(1000);
        },
        (code) => (code === 1006 ? out.error(new TypeError("the connection was cut")) : out.close()),
      );
      session.memberships = memberships;
      session.lane.access = access;
      write("retry: 1000\n\n");
      for (const one of asked) session.subscribe(one);
      if (pattern) session.subscribePattern({ pattern, cursor, from });
      session.beat(Number(url.searchParams.get("heartbeat") ?? 15) * 1000);
      signal?.addEventListener("abort", () => {
        session.end = () => out.error(signal.reason);
        session.close(1000);
      });
    },
    cancel() {
      session.end = () => {};
      session.close(1000);
    },
  });
  return new Response(body, { headers: { "Content-Type": "text/event-stream" } });
}

/** @param {Json} body */
const json = (body) => new Response(`${JSON.stringify(body)}\n`, { headers: JSON_TYPE });

/**
 * @param {Node} node
 * @param {RequestContext} request
 */
function history(node, { url: { searchParams }, access }) {
  const log = node.log(searchParams.get("topic") ?? ""),
    limit = Number(searchParams.get("limit") ?? 100);
  if (!(limit >= 1 && limit <= 1000)) throw invalid("limit", "1 to 1000");
  access.require("history", log.topic);
  node.check("subscribe", log.topic);
  return json(log.history(searchParams.get("before"), limit));
}

/**
 * @param {Node} node
 * @param {RequestContext} request
 */
function state(node, { url: { searchParams }, access }) {
  const { topic = "", name, prefix, min_position } = Object.fromEntries(searchParams),
    log = node.log(topic);
  if (name !== undefined) checkName(name, "name");
  if (name !== undefined && prefix !== undefined) throw invalid("prefix", "this excludes `name`");
  const { subscribed } = node.attach({ topic, min_position }, access, "history");
  const items = log.values
    .list()
    .filter(({ set }) => (name === undefined ? set.startsWith(prefix ?? "") : set === name));
  return json({ topic, head: subscribed.head, cursor: cursorAfter([subscribed]), end: log.end, items });
}

/**
 * Returns the pattern of a change of rules, if the request is allowed.
 * @param {RequestContext} request
 */
function rulePattern({ url: { searchParams }, access }) {
  if (!access.isAdmin())
    throw new Refusal(access.anonymous ? "unauthenticated" : "forbidden", "this needs a token with `admin`");
  if (searchParams.has("dry_run") || searchParams.has("may_drop"))
    throw new Refusal("unsupported", "the in-memory node does not count dropped messages");
  return searchParams.get("pattern") ?? "";
}

/**
 * @param {Node} node
 * @param {RequestContext} request
 */
const setRule = (node, request) =>
  json(node.changeRules((rules) => rules.set(rulePattern(request), JSON.parse(request.body))));

/**
 * @param {Node} node
 * @param {RequestContext} request
 */
function deleteRule(node, request) {
  const pattern = rulePattern(request);
  return json({ pattern, deleted: node.changeRules((rules) => rules.delete(pattern)) });
}

/**
 * Returns the topic of a deletion, if the request is allowed.
 * @param {Node} node
 * @param {RequestContext} request
 */
function deletable(node, { url: { searchParams }, access }) {
  const log = node.log(searchParams.get("topic") ?? "");
  access.require("delete", log.topic);
  node.check("delete", log.topic);
  return log;
}

/**
 * @param {Node} node
 * @param {RequestContext} request
 */
function deleteMessage(node, request) {
  const log = deletable(node, request),
    { topic } = log,
    { searchParams } = request.url;
  const position = searchParams.get("position") ?? "",
    through = searchParams.get("through");
  if (through !== null) {
    if (searchParams.has("position") || searchParams.has("announce"))
      throw invalid("through", "this excludes `position` and `announce`");
    log.trim(log.offsetOf(through, "through"), {});
    return json({ topic, through, deleted: true });
  }
  node.deleteMessage(topic, position, searchParams.get("announce") === "true");
  return json({ topic, position, deleted: true });
}

/**
 * @param {Node} node
 * @param {RequestContext} request
 */
function deleteTopic(node, request) {
  const log = deletable(node, request);
  node.broadcast(log.clear());
  return json({ topic: log.topic, deleted: true });
}

const ROUTES = /** @type {Record<string, (node: Node, asked: RequestContext) => Response | Promise<Response>>} */ ({
  "POST /v1/publish/batch": batch,
  "GET /v1/ready": () => new Response("ok\n"),
  "GET /v1/push": () => json({}),
  "POST /v1/push/seen": () => new Response(null, { status: 204 }),
  "GET /v1/poll": poll,
  "GET /v1/members": members,
  "GET /v1/sse": stream,
  "GET /v1/history": history,
  "GET /v1/state": state,
  "PUT /v1/rules": setRule,
  "DELETE /v1/rules": deleteRule,
  "DELETE /v1/messages": deleteMessage,
  "DELETE /v1/topics": deleteTopic,
});

const ADMIN_ROUTE = /^\/v1\/(topics|rules|sessions|disconnect|trace|revo|hooks)/;

/**
 * Reads a `Blob` directly if it can. Node 26 streams one only in a later turn of the event loop, and a test with a
 * simulated clock would let the request time out meanwhile.
 * @param {any} body
 * @returns {Promise<string>}
 */
const textOf = (body) => (body?.text ? body : new Response(body)).text();

/**
 * @param {Node} node
 * @returns {typeof fetch}
 */
export const fetchFrom =
  (node) =>
  async (input, { method = "GET", headers: given, body, signal } = {}) => {
    signal?.throwIfAborted();
    const url = new URL(String(/** @type {any} */ (input).url ?? input));
    const headers = new Headers(given);
    node.activity += 1;
    await null;
    if (!node.up) throw new TypeError("fetch failed: the node is stopped");
    const publish = url.pathname.startsWith("/v1/publish");
    /** @type {Response} */
    let answer;
    try {
      const route = ROUTES[`${method} ${url.pathname}`];
      if (!route && ADMIN_ROUTE.test(url.pathname))
        throw new Refusal(
          "unsupported",
          "the in-memory node has no admin API, except to set and delete rules: test this call against `fanfare dev`",
        );
      if (!route) throw new Refusal("no_route", `this node does not know ${method} ${url.pathname}`);
      node.check("connect");
      const access = node.access(headers.get("Authorization")?.replace(/^Bearer /, ""));
      const text = typeof body === "string" ? body : await textOf(body);
      answer = await route(node, { url, access, headers, signal, body: text });
      if (/^\/v1\/(sse|poll)$/.test(url.pathname)) answer.headers.set("Fanfare-Time", now());
    } catch (error) {
      answer = problem(refusal(error), publish);
    }
    return new Promise((done, fail) => {
      const abort = () => fail(signal?.reason);
      signal?.addEventListener("abort", abort);
      node.pass(publish ? "ack" : "answer", () => {
        signal?.removeEventListener("abort", abort);
        done(answer);
      });
    });
  };
