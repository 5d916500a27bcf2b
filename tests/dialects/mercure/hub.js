// A Mercure application: the hub's configuration, tokens of both versions, a publisher and subscribers.

import assert from "node:assert/strict";
import { once } from "node:events";
import { get } from "node:http";
import { EventSource } from "eventsource";
import { createParser } from "eventsource-parser";
import jwt from "jsonwebtoken";
import { Inbox, until } from "../harness.js";

export const PATH = "/.well-known/mercure";
export const SECRETS = { publish: "the secret of the publishers in these tests", subscribe: "the secret of the subscribers in these tests" };
export const ISSUER = "https://shop.example";
export const AUDIENCE = `https://hub.example${PATH}`;
export const DETAIL = "https://mercure.rocks/authorization-detail";

/** Only the required keys. */
export const MINIMAL = `[mercure]\npublisher_secret = "${SECRETS.publish}"\nsubscriber_secret = "${SECRETS.subscribe}"\n`;
export const toml = `${MINIMAL}anonymous = true\nsubscriptions = true\nissuer = "${ISSUER}"\naudience = "${AUDIENCE}"\n`;

export const secondsFromNow = (seconds) => Math.floor(Date.now() / 1000) + seconds;

/** Signs the claims as text, so that the library does not validate them. */
const sign = (action, claims, { key = SECRETS[action], algorithm = "HS256", header = { typ: "JWT" } }) => jwt.sign(JSON.stringify(claims), key, { algorithm, header });

/** What differs between the versions. In `token`, a selector that ends with `/{id}` is a pattern. */
export const V0 = {
  name: "0.x",
  exact: "topic",
  cookie: "mercureAuthorization",
  token: (action, selectors, { payload, claims, ...options } = {}) => sign(action, { mercure: { [action]: selectors, payload }, ...claims }, options),
};
export const V1 = {
  name: "1.0",
  exact: "match",
  cookie: "__Secure-mercure_access_token",
  token(action, selectors, { payload, claims, ...options } = {}) {
    const topics = selectors.map((match) => (match.endsWith("/{id}") ? { match: match.replace("{id}", ":id"), match_type: "urlpattern" } : { match }));
    const authorization_details = [{ type: DETAIL, actions: [action], topics, payload }];
    const all = { iss: ISSUER, aud: AUDIENCE, exp: secondsFromNow(3600), authorization_details, ...claims };
    return sign(action, all, { header: { typ: "at+jwt" }, ...options });
  },
};
export const PUBLISHER = V0.token("publish", ["*"]);

export const bearer = (token) => (token ? { Authorization: `Bearer ${token}` } : {});
/** Encodes a form, in which an array is a repeated field. */
const form = (fields) => new URLSearchParams(Object.entries(fields).flatMap(([name, value]) => [value].flat().map((one) => [name, one])));
export const hubUrl = (node, params = {}) => `${node.url}${PATH}?${form(params)}`;

export async function post(node, fields, headers = bearer(PUBLISHER), params = {}) {
  const response = await fetch(hubUrl(node, params), { method: "POST", headers, body: form(fields) });
  return { status: response.status, headers: Object.fromEntries(response.headers), text: await response.text() };
}

/** Publishes an update, and returns its id. */
export async function publish(node, fields, token = PUBLISHER, key = undefined) {
  const { status, text } = await post(node, fields, { ...bearer(token), ...(key && { "Idempotency-Key": key }) });
  assert.equal(status, 200, text);
  return text;
}

export const typed = (name) => ({ type }) => type === name;
export const EVENT_TYPES = ["message", "$cursor", "$gap", "mercure", "paid"];

/** The events that a subscriber has received, as `{type, id, data}`. */
export class Events extends Inbox {
  /** Waits for the data `last`, and returns the data of all that `onmessage` would see. */
  async through(last) {
    await this.next(({ data }) => data === `${last}`);
    return this.all.filter(typed("message")).map(({ data }) => data);
  }
}

/** Subscribes with the package `eventsource`, which reconnects by itself. */
export async function subscribe(t, node, params, token = undefined) {
  const source = new EventSource(hubUrl(node, params), { fetch: (url, init) => fetch(url, { ...init, headers: { ...init.headers, ...bearer(token) } }) });
  t.after(() => source.close());
  const events = Object.assign(new Events(), { source });
  for (const type of [...EVENT_TYPES, "open", "error"]) {
    source.addEventListener(type, ({ data, lastEventId: id, code }) => events.push({ type, id, data, code }));
  }
  await events.next(typed("open"));
  return events;
}

/** Sends one request, and shows what an EventSource hides: the status, the headers, `retry` and how the stream ends. */
export async function stream(t, node, params, headers = {}) {
  const request = get(hubUrl(node, params), { headers, agent: false });
  t.after(() => request.destroy());
  const [response] = await once(request, "response");
  const events = new Events();
  const parser = createParser({
    onEvent: ({ event = "message", id, data }) => events.push({ type: event, id, data }),
    onRetry: (retry) => { events.retry = retry; },
  });
  // A lost connection shows in `response.complete`.
  request.on("error", () => {});
  response.setEncoding("utf8").on("data", (text) => parser.feed(text));
  response.on("close", () => { events.ended = `the response with status ${response.statusCode} has ended`; });
  return Object.assign(events, { response, status: response.statusCode, headers: response.headers, ends: () => until("the end of the stream", () => events.ended) });
}

/** Asserts the only refusal after which an EventSource tries again. */
export async function assertRetryLater(events) {
  assert.equal(events.status, 200);
  assert.match(events.headers["content-type"], /^text\/event-stream/);
  await events.ends();
  assert.ok(events.retry > 0);
  assert.deepEqual(events.all, []);
}
