// The close codes and temporary errors that need no failed node.

import assert from "node:assert/strict";
import { it } from "node:test";
import { range, rawSocket, until } from "../harness.js";
import { SHORT_WRITE_TIMEOUT, createTopic, disconnect, flood } from "../operator.js";
import { assertHas } from "../outcomes.js";
import { connect, endpoint, login, open, publish, sign, unique } from "./client.js";

export function closeCodes(cluster) {
  const [n1, n2, n3] = cluster.nodes;

  async function edgeWith(t, env) {
    const node = await cluster.addEdge({ env });
    t.after(() => node.kill());
    return node;
  }

  it("a client that ignores pings gets 3012, and a busy client is pinged too", async (t) => {
    const channel = unique();
    const busy = await login(t, n1);
    await busy.result("subscribe", { channel });
    const timer = setInterval(() => busy.send({ id: 99, publish: { channel, data: 1 } }), 2000);
    t.after(() => clearInterval(timer));
    const silent = await login(t, n1, undefined, { pong: false });
    assert.equal(await silent.closed(120_000), 3012);
    await until("two pings", () => busy.all.filter((reply) => !Object.keys(reply).length).length >= 2);
    await busy.result("unsubscribe", { channel });
  });

  it("a client that does not send connect gets 3004", async (t) => {
    assert.equal(await (await open(t, n2)).closed(), 3004);
  });

  it("a protocol error is 3501", async (t) => {
    const early = await open(t, n3);
    early.send({ id: 1, subscribe: { channel: "public.news" } });
    assert.equal(await early.closed(), 3501);
    for (const message of ["{", "7", "[".repeat(50_000), '{"id":2,"connect":{}}', '{"id":"two"}', '{"subscribe":{"channel":"chat.a"}}']) {
      const raw = await login(t, n3);
      raw.socket.send(message);
      assert.equal(await raw.closed(), 3501, message.slice(0, 50));
    }
    for (const hex of ["0508", "ffffffffffffffffff01", "02ffff"]) {
      const raw = await rawSocket(t, endpoint(n3), { protocols: "centrifuge-protobuf", decode: (data) => [data] });
      raw.socket.send(Buffer.from(hex, "hex"));
      assert.equal(await raw.closed(), 3501, hex);
    }
  });

  it("an oversized message is 3501 before it has ended", async (t) => {
    const raw = await login(t, n3);
    // Another test's `max_payload` rule can raise this client's limit, but never above 2 MiB.
    raw.socket.send(" ".repeat(2 ** 21 + 1), { fin: false });
    assert.equal(await raw.closed(), 3501);
  });

  it("a disconnect by the operator is 3503", async (t) => {
    const user = unique("u");
    const client = connect(t, n2, { user });
    await client.id();
    await disconnect(n1, { subject: user });
    assertHas(await client.event("disconnected"), { code: 3503 });
  });

  it("a user's limits are 3013 and 111, a full node is 3004, and a node that stops is 3001", async (t) => {
    const limits = { FANFARE_EDGE__MAX_SESSIONS: "3", FANFARE_EDGE__PER_SUBJECT__SESSIONS: "1", FANFARE_EDGE__PER_SUBJECT__PUBLISHES: "1" };
    const node = await edgeWith(t, limits);
    const closeCode = async (sub) => {
      const raw = await open(t, node);
      raw.send({ id: 1, connect: { token: sign({ sub }) } });
      return raw.closed();
    };
    const anna = await login(t, node);
    const replies = await Promise.all(range(1, 30).map((data) => anna.call("publish", { channel: "chat.limited", data })));
    assertHas(replies.findLast(({ error }) => error)?.error, { code: 111, temporary: true });
    assert.equal(await closeCode("anna"), 3013);
    for (const user of ["ben", "cem"]) await connect(t, node, { user }).id();
    assert.equal(await closeCode("dora"), 3004);

    const dora = connect(t, node, { user: "dora" });
    anna.socket.close();
    await dora.id();
    await node.kill("SIGTERM");
    await dora.event("connecting", ({ code }) => code === 3001);
  });

  it("a client that does not read gets 2500 for a loss, a message for conflation, and at last 3008", async (t) => {
    const [large, prices] = [unique(), unique()];
    await createTopic(n1, large, { class: "ephemeral" });
    await createTopic(n1, prices, { slow: "conflate", slow_lag: 2 });
    const impatient = await edgeWith(t, SHORT_WRITE_TIMEOUT);
    const [slow, stuck] = [await login(t, n1), await login(t, impatient, sign({ sub: "stuck" }))];
    await slow.result("subscribe", { channel: prices });
    for (const raw of [slow, stuck]) {
      await raw.result("subscribe", { channel: large });
      raw.socket.pause();
    }
    const fill = (data, count = 4) => n1.publish(...range(1, count).map(() => ({ topic: large, data })));
    await flood(impatient, fill);
    stuck.socket.resume();
    // Both sockets are full now, and this is more than the topic retains.
    await fill("x".repeat(60_000), 40);
    await publish(n1, prices, ...range(1, 10));
    slow.socket.resume();
    assertHas(await slow.pushed("unsubscribe"), { code: 2500 });
    assertHas((await slow.pushed("message")).data, { reason: "conflated", topic: prices });
    await slow.next(({ push }) => push?.pub?.data === 10);
    // The node waits only briefly for room for the Close frame, and on a busy machine the client may resume too late.
    // A test of the gateway, whose clock is paused, requires the exact code.
    assert.ok([3008, 1006].includes(await stuck.closed()), stuck.ended);
  });
}
