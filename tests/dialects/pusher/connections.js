// How connections begin and end, and what an operator sees of them. faults.test.js has the close codes that need a fault.

import assert from "node:assert/strict";
import { it } from "node:test";
import { range, until } from "../harness.js";
import * as operator from "../operator.js";
import { assertHas } from "../outcomes.js";
import { backend, connect, connectRaw, dial, named, STRICT, SUCCEEDED } from "./app.js";

async function assertRefused(raw, code) {
  assert.equal(await raw.closed(), code);
  assert.deepEqual(raw.all.map(({ event, data }) => [event, data.code, typeof data.message]), [["pusher:error", code, "string"]]);
}

export function connections({ nodes: [n1, n2], edge, addEdge, cli }) {
  it("closes a client that ignores pings with 4201, and keeps one that sends only pongs", async (t) => {
    const quiet = await connectRaw(t, n1);
    const dead = await connectRaw(t, n1, { autoPong: false });
    assert.equal(await dead.closed(180_000), 4201);
    await quiet.ping();
  });

  it("greets protocols 5 to 7 from any origin, and echoes Swift's subprotocol", async (t) => {
    const ids = new Set();
    for (const protocol of [5, 6, 7]) {
      const options = { search: `client=x&protocol=${protocol}&flash=false`, protocols: ["pusher-channels-protocol-7"], origin: "https://any.example" };
      const raw = await connectRaw(t, edge, options);
      assert.equal(raw.socket.protocol, "pusher-channels-protocol-7");
      assert.match(raw.greeting.socket_id, /^\d+\.\d+$/);
      assert.equal(raw.greeting.activity_timeout, 30);
      ids.add(raw.greeting.socket_id);
    }
    assert.equal(ids.size, 3);
  });

  it("refuses a bad handshake after the upgrade", async (t) => {
    await assertRefused(await dial(t, n1, { app: { key: "unknown" } }), 4001);
    await assertRefused(await dial(t, n1, { search: "protocol=4" }), 4007);
    await assertRefused(await dial(t, n1, { search: "protocol=8" }), 4007);
    await assertRefused(await dial(t, n1, { app: STRICT, origin: "https://shop.example.test" }), 4009);
    const client = connect(t, n1, { app: { key: "unknown" } });
    assert.equal(await client.codes.next(), 4001);
    await client.reaches("disconnected");
  });

  it("accepts data as an object, a string or nothing", async (t) => {
    const raw = await connectRaw(t, n1);
    for (const data of [{}, "", "{}", [], null, undefined]) {
      raw.send({ event: "pusher:ping", data, unknown: 1 });
      assert.deepEqual(await raw.next(), { event: "pusher:pong", data: "{}" });
    }
    raw.send({ event: "pusher:subscribe", data: '{"channel":"as-string","unknown":1}' });
    assert.deepEqual(await raw.next(), { event: SUCCEEDED, channel: "as-string", data: "{}" });
  });

  it("reports a malformed frame, and stays open", async (t) => {
    const raw = await connectRaw(t, n1);
    for (const frame of ["{", "[]", "{}", '{"event":7}', '{"event":"pusher:subscribe"}', "[".repeat(5000), Buffer.from([255, 0])]) {
      raw.socket.send(frame);
      assert.equal(typeof (await raw.next(named("pusher:error"))).data.message, "string");
    }
    await raw.ping();
  });

  it("refuses an oversized message before it has ended, names the limit, and stays open", async (t) => {
    const raw = await connectRaw(t, n1);
    raw.socket.send("x".repeat(2 << 20), { fin: false });
    assert.match((await raw.next(named("pusher:error"))).data.message, /256 KiB|262144/);
    raw.socket.send("the last fragment");
    await raw.ping();
  });

  it("allows 100 channels, however many topics they take", async (t) => {
    const raw = await connectRaw(t, n2);
    const subscribe = (n) => (n <= 5 ? raw.join(`presence-many-${n}`, { user_id: "many" }) : raw.subscribe(`many-${n}`));
    for (const { event } of await Promise.all(range(1, 100).map(subscribe))) assert.equal(event, SUCCEEDED);
    assert.match((await subscribe(101)).data.error, /100/);
    raw.send({ event: "pusher:unsubscribe", data: { channel: "many-100" } });
    assert.equal((await subscribe(101)).event, SUCCEEDED);
  });

  for (const [code, env] of [["overloaded", operator.ONE_SESSION], ["rate_limited", operator.ONE_SESSION_PER_ADDRESS]]) {
    it(`refuses with 4100 when ${code}, and pusher-js connects later`, async (t) => {
      const node = await addEdge({ env });
      const first = await connectRaw(t, node);
      assert.equal(await operator.metric(node, "fanfare_sessions"), 1);
      await assertRefused(await dial(t, node), 4100);
      const client = connect(t, node);
      assert.equal(await client.codes.next(), 4100);
      first.socket.close();
      await client.reaches("connected");
      assert.ok(await operator.refusals(node, code));
    });
  }

  it("limits the rate of handshakes with 4100, and of API requests with 429", async (t) => {
    const node = await addEdge({ env: operator.ONE_REQUEST_PER_SECOND });
    const burst = (request) => Promise.all(range(1, 6).map(request));
    await until("4100", async () => (await burst(async () => (await (await dial(t, node)).next()).data.code)).includes(4100));
    await until("429", async () => (await burst(async () => (await fetch(`${node.url}/apps/shop/channels`)).status)).includes(429));
    await burst(() => backend(node).trigger("limited", "n", 1));
  });

  it("closes a client that does not read", async (t) => {
    const node = await addEdge({ env: operator.SHORT_WRITE_TIMEOUT });
    await operator.createTopic(n1, "pusher.shop.flood", { class: "ephemeral" });
    const raw = await connectRaw(t, node);
    await raw.subscribe("flood");
    raw.socket.pause();
    await operator.flood(node, (data) => n1.publish({ topic: "pusher.shop.flood", data }));
    raw.socket.resume();
    // A full socket may have no room for the Close frame. A test of the gateway, whose clock is paused, requires it.
    assert.ok([4100, 1006].includes(await raw.closed()), raw.ended);
    assert.ok(await operator.metric(node, "fanfare_delivered_total"));
  });

  it("lists, traces and disconnects a session from another node", async (t) => {
    const client = connect(t, edge, { user: { id: "traced" } });
    await client.signIn();
    await client.subscribe("traced");
    const { session, subject, transport } = await operator.findSession(n1, { topic: "pusher.shop.traced" });
    assert.equal(transport, "pusher");
    assert.match(subject, /traced/);
    assert.match(await cli("sessions", "--subject", subject), /pusher/);
    await operator.disconnect(n1, { session });
    assert.equal(await client.codes.next(), 4009);
    await client.reaches("disconnected");
    assertHas(await operator.traced(n2, subject, "subscribed"), { session, transport });
    assertHas(await operator.traced(n2, subject, "disconnected"), { session, code: "disconnected" });
  });

  it("lists, traces and disconnects a presence member that has not signed in", async (t) => {
    const subject = "only-a-member";
    const client = connect(t, edge, { member: { user_id: subject } });
    await client.subscribe("presence-traced");
    const { session } = await operator.findSession(n1, { subject });
    await operator.disconnect(n1, { subject });
    assert.equal(await client.codes.next(), 4009);
    for (const kind of ["subscribed", "disconnected"]) assertHas(await operator.traced(n2, subject, kind), { session });
  });

  it("limits the sessions of users that sign in, whatever members they were before", async (t) => {
    const node = await addEdge({ env: { FANFARE_EDGE__PER_SUBJECT__SESSIONS: "1" } });
    const [first, second, third] = await Promise.all(range(1, 3).map(() => connectRaw(t, node)));
    for (const raw of [first, second, third]) assertHas(await raw.join("presence-limited", { user_id: "limited" }), { event: SUCCEEDED });
    assertHas(await first.signIn('{"id":"limited"}'), { event: "pusher:signin_success" });
    assertHas((await second.signIn('{"id":"limited"}')).data, { code: 4100 });
    assertHas(await third.signIn('{"id":"renamed"}'), { event: "pusher:signin_success" });
    await operator.findSession(n1, { subject: "renamed" });
  });

  it("counts the users of a watchlist against the rate of frames", async (t) => {
    const raw = await connectRaw(t, n2);
    const user_data = JSON.stringify({ id: "watchful", watchlist: range(1, 100).map((n) => `watched-${n}`) });
    for (let n = 0; n < 200; n += 1) raw.send({ event: "pusher:signin", data: { user_data, auth: raw.sign(":user:", user_data) } });
    assert.equal(await raw.closed(), 4100);
    assert.match(raw.ended, /rate_limited/);
  });

  it("accepts an API path that is signed with or without edge.base_path", async () => {
    const node = await addEdge({ env: { FANFARE_EDGE__BASE_PATH: "/push" } });
    const path = "/apps/shop/connections";
    for (const [base, status] of [["", 200], ["/push", 200], ["/other", 401]]) {
      const query = backend(node).createSignedQueryString({ method: "GET", path: base + path });
      assert.equal((await fetch(`${node.url}${path}?${query}`)).status, status, base);
    }
  });

  it("has no routes on a node where it is not configured", async (t) => {
    const node = await addEdge({ toml: "" });
    await assert.rejects(dial(t, node), /404/);
    await assert.rejects(backend(node).trigger("news", "n", 1), { status: 404 });
  });
}
