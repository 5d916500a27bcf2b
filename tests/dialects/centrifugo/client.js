// The settings of the nodes, and the clients that the Centrifugo tests use.

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { Centrifuge as JsonCentrifuge } from "centrifuge";
import { Centrifuge as ProtobufCentrifuge } from "centrifuge/build/protobuf";
import jwt from "jsonwebtoken";
import WebSocket from "ws";
import { Inbox, PYTHON, program, rawSocket, until } from "../harness.js";

export const FORMATS = ["json", "protobuf"];
export const API_KEY = "the-api-key-of-the-tests";
export const ENV = {
  FANFARE_CENTRIFUGO__ENABLED: "true",
  FANFARE_CENTRIFUGO__SECRET: "short",
  FANFARE_CENTRIFUGO__API_KEY: API_KEY,
  FANFARE_CENTRIFUGO__USER_CHANNELS: "true",
  FANFARE_CENTRIFUGO__PRESENCE: "room.>",
  FANFARE_CENTRIFUGO__JOIN_LEAVE: "room.loud.>",
  FANFARE_AUTH__USER__SUBSCRIBE: "chat.>,room.>,user.{sub}.>",
  FANFARE_AUTH__USER__PUBLISH: "chat.>",
  FANFARE_AUTH__ANONYMOUS__SUBSCRIBE: "public.>",
};

const EVENTS = ["subscribing", "subscribed", "unsubscribed", "publication", "join", "leave", "error"];
const PAYLOADS = ["data", "connInfo", "chanInfo"];

export const unique = (prefix = "chat.") => prefix + randomUUID().slice(0, 8);
export const inSeconds = (seconds) => Math.floor(Date.now() / 1000) + seconds;
export const sign = (claims, secret = ENV.FANFARE_CENTRIFUGO__SECRET, options = {}) => jwt.sign(claims, secret, options);
export const endpoint = ({ host }) => `ws://${host}/connection/websocket`;

/** Converts what the Protobuf client returns to what the JSON client would. Payloads that are not JSON stay bytes. */
export function plain(value, key) {
  if (PAYLOADS.includes(key) && value instanceof Uint8Array) {
    try {
      return JSON.parse(Buffer.from(value));
    } catch {
      return Buffer.from(value);
    }
  }
  if (Array.isArray(value)) return value.map(plain);
  if (value === null || typeof value !== "object") return value;
  return Object.fromEntries(Object.entries(value).map(([name, member]) => [name, plain(member, name)]));
}

/** Adds methods to an inbox of SDK events, each of which has its name in `event`. */
export function withEvents(inbox) {
  const named = (name) => inbox.all.filter(({ event }) => event === name);
  return Object.assign(inbox, {
    named,
    event: (name, matches = () => true) => inbox.next((item) => item.event === name && matches(item)),
    /** Waits for the last of these payloads, and asserts that exactly they have arrived. */
    async receives(expected) {
      await inbox.event("publication", ({ data }) => JSON.stringify(data) === JSON.stringify(expected.at(-1)));
      assert.deepEqual(named("publication").map(({ data }) => data), expected);
    },
  });
}

function record(sdk, events) {
  const inbox = withEvents(new Inbox());
  for (const event of events) sdk.on(event, (context) => inbox.push({ event, ...plain(context) }));
  return Object.assign(inbox, { sdk });
}

/** Connects centrifuge-js to a node or balancer. Returns the inbox of its events, with the client as `sdk`. */
export function connect(t, node, { format = "json", user = "anna", token = sign({ sub: user }), ...options } = {}) {
  const Centrifuge = format === "json" ? JsonCentrifuge : ProtobufCentrifuge;
  const timing = { timeout: 60_000, maxServerPingDelay: 60_000, minReconnectDelay: 50, maxReconnectDelay: 500 };
  const sdk = new Centrifuge(endpoint(node), { websocket: WebSocket, token, ...timing, ...options });
  const client = record(sdk, [...EVENTS, "connecting", "connected", "disconnected"]);
  t.after(() => sdk.disconnect());
  sdk.connect();
  return Object.assign(client, {
    /** Waits for the first connection, and returns its client id. */
    id: () => until("a connection", () => client.named("connected")[0]?.client),
    publish: (channel, data) => sdk.publish(channel, format === "json" ? data : Buffer.from(JSON.stringify(data))),

    /** Requests a subscription, and returns the inbox of its events. */
    request(channel, settings) {
      const subscription = record(sdk.newSubscription(channel, { minResubscribeDelay: 50, maxResubscribeDelay: 500, ...settings }), EVENTS);
      subscription.sdk.subscribe();
      return subscription;
    },

    /** Also waits for the event `subscribed`, which becomes `reply`. */
    async subscribe(channel, settings) {
      const subscription = client.request(channel, settings);
      return Object.assign(subscription, { reply: await subscription.event("subscribed") });
    },

    /** Returns the code with which a subscription is refused for good. */
    async refusal(channel, settings) {
      const subscription = client.request(channel, settings);
      const { code } = await subscription.next(({ event }) => event.endsWith("subscribed"));
      sdk.removeSubscription(subscription.sdk);
      return code;
    },
  });
}

/** Runs a function of clients.py, and returns the inbox of its events. */
export const python = (t, ...args) => withEvents(program(t, PYTHON, [`${import.meta.dirname}/clients.py`, ...args]));

/** Opens a JSON connection without an SDK. `call` sends a command, and returns its reply. */
export async function open(t, node, { pong = true, ...options } = {}) {
  const decode = (data) => String(data).trim().split("\n").map((line) => JSON.parse(line));
  const raw = await rawSocket(t, endpoint(node), { decode, maxPayload: 2 ** 20, ...options });
  if (pong) raw.socket.on("message", (data) => /^\{\}$/m.test(data) && raw.send({}));
  let lastId = 0;
  return Object.assign(raw, {
    call(method, request) {
      const id = ++lastId;
      raw.send({ id, [method]: request });
      return raw.next((reply) => reply.id === id);
    },
    /** Repeats a command while its error is temporary, as the SDKs do, and returns its result. */
    async result(method, request) {
      const reply = await until(method, () => raw.call(method, request).then((each) => !each.error?.temporary && each));
      assert.equal(reply.error, undefined);
      return reply[method];
    },
    pushed: async (kind) => (await raw.next(({ push }) => push?.[kind])).push[kind],
  });
}

/** Opens a connection without an SDK, and sends `connect`. */
export async function login(t, node, token = sign({ sub: "anna" }), options = {}) {
  const raw = await open(t, node, options);
  return Object.assign(raw, { reply: await raw.result("connect", { token }) });
}

/** Sends one request to the server API. */
export function post(node, method, body, headers = { "X-API-Key": API_KEY }) {
  return fetch(`${node.url}/api/${method}`, { method: "POST", headers, body: typeof body === "string" ? body : JSON.stringify(body) });
}

/** Calls the server API until there is no temporary error, and returns the body of the response. */
export function call(node, method, params, key = API_KEY) {
  return until(`a response to ${method}`, async () => {
    const response = await post(node, method, params, { "X-API-Key": key });
    const text = await response.text();
    if (response.status === 503 || response.headers.has("retry-after")) return false;
    assert.equal(response.status, 200, text);
    const body = JSON.parse(text);
    return body.error?.code !== 100 && body;
  });
}

/** Calls a method of the server API that must succeed, and returns its result. */
export async function api(node, method, params, key) {
  const { result, error } = await call(node, method, params, key);
  assert.equal(error, undefined);
  return result;
}

/** Publishes the payloads in order, and returns the last position. */
export async function publish(node, channel, ...payloads) {
  let position;
  for (const data of payloads) position = await api(node, "publish", { channel, data, idempotency_key: randomUUID() });
  return position;
}

/** Returns the native messages of a topic, the newest first. */
export const stored = async (node, topic) => (await node.call("history", { topic }))[0].items;
