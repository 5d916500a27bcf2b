// Centrifugo clients whose backend decides through proxies, and event streams.

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { json } from "node:stream/consumers";
import { after, test } from "node:test";
import { CentClient } from "cent.js";
import WebSocket from "ws";
import { Inbox, balance, startCluster, traffic } from "../harness.js";
import { assertHas } from "../outcomes.js";
import { API_KEY, ENV, FORMATS, api, connect, inSeconds, open, plain, publish, unique } from "./client.js";

/** The result of the connect proxy for each cookie. */
const logins = new Map();
const calls = new Inbox();
const DENIED = { error: { code: 403, message: "not your room" } };
const HANDLERS = {
  "/connect": (_, cookie) => (logins.has(cookie) ? { result: logins.get(cookie)() } : { disconnect: { code: 4501, reason: "unauthorized" } }),
  "/subscribe": ({ user, channel }) => (channel.startsWith(`desk.${user}.`) ? { result: {} } : DENIED),
  "/publish": ({ user, data }) => (data.text ? { result: { data: { ...data, from: user }, idempotency_key: data.text } } : DENIED),
  "/rpc": ({ method, data }) => (method === "sum" ? { result: { data: data[0] + data[1] } } : "<html>"),
};

const backend = createServer(async (request, response) => {
  const body = await json(request);
  calls.push({ path: request.url, ...body });
  if (body.method !== "hang") response.end(JSON.stringify(HANDLERS[request.url](body, request.headers.cookie)));
});
await once(backend.listen(0, "127.0.0.1"), "listening");
after(() => backend.close().closeAllConnections());

const url = `http://127.0.0.1:${backend.address().port}`;
const cluster = await startCluster({
  env: {
    ...ENV,
    FANFARE_CENTRIFUGO__UNI_SSE: "true",
    FANFARE_CENTRIFUGO__UNI_WEBSOCKET: "true",
    FANFARE_CENTRIFUGO__PERSONAL_CHANNEL: "true",
    FANFARE_CENTRIFUGO__PROXY__CONNECT_URL: `${url}/connect`,
    FANFARE_CENTRIFUGO__PROXY__SUBSCRIBE_URL: `${url}/subscribe`,
    FANFARE_CENTRIFUGO__PROXY__SUBSCRIBE: "desk.>",
    FANFARE_CENTRIFUGO__PROXY__PUBLISH_URL: `${url}/publish`,
    FANFARE_CENTRIFUGO__PROXY__PUBLISH: "desk.>",
    FANFARE_CENTRIFUGO__PROXY__RPC_URL: `${url}/rpc`,
    FANFARE_CENTRIFUGO__PROXY__HEADERS: "Cookie",
    FANFARE_CENTRIFUGO__PROXY__TIMEOUT: "5s",
  },
});
const { nodes, edge } = cluster;

/** Creates a user with a session at the backend. `more` returns further members of each result. */
function signUp(more = () => ({})) {
  const [user, cookie] = [unique("user-"), unique("session=")];
  logins.set(cookie, () => ({ user, ...more() }));
  return { user, cookie, channel: `desk.${user}.chat` };
}

/** Connects centrifuge-js without a token, and with a cookie as a browser would send it. */
function browse(t, node, cookie, format) {
  class WithCookie extends WebSocket {
    constructor(address, protocols) {
      super(address, protocols, { headers: { Cookie: cookie } });
    }
  }
  return connect(t, node, { token: "", websocket: WithCookie, format });
}

for (const format of FORMATS) {
  test(`the proxies decide about subscriptions, publications and RPC with ${format}`, async (t) => {
    const { user, cookie, channel } = signUp();
    const client = browse(t, edge, cookie, format);
    const subscription = await client.subscribe(channel);
    assert.equal(await client.refusal("desk.other.chat"), 403);
    await assert.rejects(client.publish(channel, {}), DENIED.error);
    for (const text of ["hi", "hi", "bye"]) await client.publish(channel, { text });
    await subscription.receives([{ text: "hi", from: user }, { text: "bye", from: user }]);

    const terms = format === "json" ? [1, 2] : Buffer.from("[1,2]");
    assert.equal(plain(await client.sdk.rpc("sum", terms)).data, 3);
    await assert.rejects(client.sdk.rpc("broken", terms), { code: 100, temporary: true });
    assertHas(await browse(t, edge, "session=unknown", format).event("disconnected"), { code: 4501, reason: "unauthorized" });
  });
}

test("a call that hangs ends with error 100, and its node serves others meanwhile", async (t) => {
  const { cookie, channel } = signUp();
  const raw = await open(t, edge, { headers: { Cookie: cookie } });
  await raw.result("connect", {});
  const hanging = raw.call("rpc", { method: "hang" });
  await calls.next(({ method }) => method === "hang");
  await browse(t, edge, cookie).subscribe(channel);
  assertHas((await hanging).error, { code: 100, temporary: true });
});

test("at its expiry a client is sent back to the connect proxy, which can end it", async (t) => {
  const { cookie, channel } = signUp(() => ({ expire_at: inSeconds(3) }));
  const client = browse(t, edge, cookie);
  const subscription = await client.subscribe(channel);
  await client.event("connecting", ({ code }) => code === 3005);
  await publish(edge, channel, 1);
  await subscription.receives([1]);
  logins.delete(cookie);
  assertHas(await client.event("disconnected"), { code: 4501 });
});

test("an event stream logs in by cookie, and gets its personal channel", async (t) => {
  const { user, cookie } = signUp();
  const response = await fetch(`${edge.url}/connection/uni_sse`, { headers: { Cookie: cookie }, signal: t.signal });
  let text = "";
  for await (const chunk of response.body.pipeThrough(new TextDecoderStream())) {
    const isFirst = text === "";
    text += chunk;
    if (isFirst) await publish(edge, `#${user}`, "hi");
    if (chunk.includes('"pub"')) await api(edge, "disconnect", { user });
  }
  const pushes = text.trim().split("\n\n").filter((event) => event !== "data: {}").map((event) => JSON.parse(event.slice("data: ".length)));
  assert.deepEqual(Object.keys(pushes[0].connect.subs), [`#${user}`]);
  assert.deepEqual(pushes.slice(1), [
    { channel: `#${user}`, pub: { data: "hi", offset: 1 } },
    { disconnect: { code: 3503, reason: "force disconnect" } },
  ]);
  assertHas(await calls.next(({ client }) => client === pushes[0].connect.client), { transport: "uni_sse" });
});

test("a unidirectional WebSocket logs in by cookie, and gets its personal channel", async (t) => {
  const { user, cookie } = signUp();
  const socket = new WebSocket(`ws://${edge.host}/connection/uni_websocket`, { headers: { Cookie: cookie } });
  t.after(() => socket.terminate());
  const pushes = new Inbox();
  socket.on("message", (data) => pushes.push(JSON.parse(data)));
  await once(socket, "open");
  socket.send("{}");
  const { connect: reply } = await pushes.next((push) => push.connect);
  assertHas(await calls.next(({ client }) => client === reply.client), { transport: "uni_websocket" });
  await publish(edge, `#${user}`, "hi");
  assert.deepEqual(await pushes.next((push) => push.pub), { channel: `#${user}`, pub: { data: "hi", offset: 1 } });
});

test("centrifuge-js logs in by cookie through a connect proxy and recovers across kill -9", async (t) => {
  const { cookie, channel } = signUp();
  const readers = [];
  for (const format of FORMATS) readers.push(await browse(t, await balance(t, nodes), cookie, format).subscribe(channel));

  const load = traffic(t, nodes, (data, node) => {
    return new CentClient({ url: `${node.url}/api`, apiKey: API_KEY }).publish({ channel, data, idempotency_key: `${data}` });
  });
  const progress = async () => {
    const last = await load.more();
    for (const reader of readers) await reader.event("publication", ({ data }) => data === last);
  };
  await progress();
  await nodes[0].kill("SIGKILL");
  await progress();
  await nodes[0].start();
  await nodes[0].passes("readyz");
  await load.more();
  const acked = await load.stop();

  for (const reader of readers) {
    await reader.receives(acked);
    const returns = reader.named("subscribed").slice(1);
    assert.ok(returns.length > 0 && returns.every(({ recovered }) => recovered), JSON.stringify(returns));
  }
});
