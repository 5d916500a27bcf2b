// A client waits as long as a busy node asks, keeps what works, and uses all of its timeout.

import assert from "node:assert/strict";
import { mock, test } from "node:test";
import { poll } from "../src/poll.js";
import { join } from "../src/presence.js";
import { pass, scripted, settle, stopTime } from "./scripted.js";

stopTime();

const BUSY = { code: "overloaded", outcome: "not_placed", advice: "retry_later", retry_after_ms: 3000 };
const DATED = { "fanfare-data-set": "70" };

/** Returns a client that has sent a `subscribe`. @param {import("../types/index.js").Options} [options] */
async function subscribing(options) {
  const all = scripted(options);
  all.client.subscribe("news", () => {});
  await settle();
  return all;
}

for (const [call, body] of [["publish", { index: 0, ack: { topic: "news", position: "7-1" } }], ["history", { items: [] }]]) {
  for (const isDown of [true, false]) {
    test(`${call} succeeds if a node is ${isDown ? "down" : "busy"} until just before the timeout`, async () => {
      mock.method(Math, "random", () => 0.7);
      const back = Date.now() + 29_400;
      const fetch = async () => {
        if (Date.now() >= back) return Response.json(body);
        if (isDown) throw new Error("ECONNREFUSED");
        return Response.json({ ...BUSY, retry_after_ms: 100 }, { status: 503 });
      };
      await Promise.all([scripted({ fetch }).client[call]("news", {}), pass(31_000)]);
    });
  }
}

test("a refused batch delays all topics, and leaves the event stream open", async () => {
  const { client, requests } = await subscribing({ transports: ["sse"] });
  await (await requests[0].stream())({ type: "subscribed", topic: "news", answer: "latest", head: "7-0" });
  client.publish("a", 1);
  await settle();
  await requests[1].json(BUSY, 503);
  client.publish("b", 1);
  await pass(2900);
  assert.deepEqual([requests.length, requests[0].ended], [2, false]);
  await pass(700);
  assert.equal(requests[2].init.method, "POST");
});

test("a connection that acks slowly is kept, unless it omits a message", async () => {
  const { client, sockets: [socket] } = await subscribing();
  await socket.accept();
  for (let n = 0; n < 6; n++) client.publish("news", n);
  await settle();
  for (const { id } of socket.take("publish").slice(0, 4)) {
    await pass(6000);
    await socket.say({ type: "ack", id, topic: "news", position: `7-${id}` });
  }
  assert.equal(socket.closed, false);
  await pass(6100);
  assert.equal(socket.closed, true);
});

test("a subscription may wait in the queue of a node that has sent its welcome", async () => {
  const { sockets: [socket] } = await subscribing();
  socket.open();
  await socket.say({ type: "welcome", heartbeat_ms: 15_000 });
  await pass(10_000);
  assert.equal(socket.closed, false);
});

test("neither a waiting message nor a late timer shortens the delay that a node requests", async () => {
  const { client, sockets } = await subscribing({ timeout: 10_000 });
  await sockets[0].accept();
  await sockets[0].say({ ...BUSY, type: "disconnect", retry_after_ms: 20_000 });
  await sockets[0].drop();
  client.publish("news", 1).catch(() => {});
  await settle();
  mock.timers.tick(5000);
  await pass(14_900);
  assert.equal(sockets.length, 1);
  await pass(700);
  assert.equal(sockets.length, 2);
});

test("the jitter of a short poll does not shorten the delay that a node requests", async () => {
  mock.method(Math, "random", () => 0);
  const fetch = mock.fn(async () => Response.json(BUSY, { status: 503, headers: { "retry-after": "3" } }));
  const stop = poll("http://node", "news", () => {}, { every: 100, fetch });
  await settle();
  await pass(2900);
  stop();
  assert.equal(fetch.mock.callCount(), 1);
});

test("a short poll repeats the time that a node gave to its data", async () => {
  const fetch = mock.fn(async () => Response.json({ items: [], cursor: "C" }, { headers: DATED }));
  const stop = poll("http://node", "news", () => {}, { every: 1000, fetch, join: { member: "anna", data: 1 } });
  await pass(1500);
  stop();
  assert.match(fetch.mock.calls[1].arguments[0], /&_data_set=70/);
});

test("over HTTP, only repeated data has the time that a node gave it", async () => {
  const { client, requests } = scripted({ transports: ["poll"] });
  const me = join(client, "chat", { member: "anna", data: 1 });
  await settle();
  await requests[0].json({}, 200, DATED);
  await requests[1].fail();
  await pass(600);
  await requests[2].json({}, 200, DATED);
  me.update(2);
  await settle();
  assert.deepEqual(requests.map(({ url }) => url.searchParams.get("_data_set")), [null, "70", "70", "70", null]);
});

test("an update that has waited behind a delayed join does not count as older", async () => {
  const { client, requests } = scripted({ transports: ["poll"] });
  const me = join(client, "chat", { member: "anna", data: 1 });
  await settle();
  me.update(2);
  await pass(3000);
  await requests[0].json({}, 200, DATED);
  assert.deepEqual(["data", "data_age_ms", "_data_set"].map((name) => requests.at(-1).url.searchParams.get(name)), ["2", null, null]);
});

test("a rejoin sends the time of its data only to a node that understands it", async () => {
  const { client, sockets } = scripted(), times = [];
  join(client, "chat", { member: "anna", data: 1 });
  await settle();
  for (const more of [["data_set"], ["data_set"], []]) {
    const socket = sockets.at(-1);
    await socket.accept("7-0", { features: ["presence", "data_age", ...more] });
    const [{ id, data_set_ms }] = socket.take("join");
    times.push(data_set_ms);
    await socket.say({ type: "joined", id, topic: "chat", data_set_ms: 70 });
    await socket.drop();
    await pass(1100);
  }
  assert.deepEqual(times, [undefined, 70, undefined]);
});
