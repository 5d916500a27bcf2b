// Several listeners of one topic, and stored positions.

import assert from "node:assert/strict";
import { mock, test } from "node:test";
import { message, pass, scripted, settle, stopTime } from "./scripted.js";

stopTime();

const range = (from, to) => Array.from({ length: to - from + 1 }, (_, n) => message(`7-${from + n}`));
const page = (from, head, items = []) => ({ topics: { news: { from, head } }, items, more: false });

function listen(client, options, topic = "news") {
  const got = [];
  return Object.assign(client.subscribe(topic, ({ position }) => got.push(position), { gap: ({ from, to, missed }) => got.push([from, to, missed]), ...options }), { got });
}

test("each listener gets only what is after its own start, also of a gap", async () => {
  const { client, sockets, requests } = scripted();
  const all = ["first", "latest", "7-9", "7-5"].map((from) => listen(client, { from }));
  await settle();
  sockets[0].open();
  const [{ id, from }] = sockets[0].take("subscribe");
  await sockets[0].say({ type: "subscribed", id, topic: "news", answer: "gap", from: "7-0", head: "7-9" });
  await sockets[0].say({ type: "items", items: [{ type: "gap", topic: "news", reason: "trimmed", from: "7-0", to: "7-8", missed: 8 }, ...range(9, 10)] });
  assert.deepEqual(all.map(({ got }) => got), [[["7-0", "7-8", 8], "7-9", "7-10"], ["7-10"], ["7-10"], [["7-5", "7-8", 3], "7-9", "7-10"]]);
  assert.deepEqual([from, requests.length], ["first", 0]);
});

test("`latest` asks for the head while the stream is behind, without a long poll", async () => {
  const { client, sockets, requests } = scripted();
  listen(client, { from: "7-1" });
  await settle();
  await sockets[0].accept("7-3");
  const late = listen(client);
  await settle();
  assert.equal(requests[0].url.search, "?topic=news&from=latest&limit=1000&min_position=7-1");
  await requests[0].json(page(undefined, "7-5"));
  await sockets[0].say({ type: "items", items: range(2, 6) });
  assert.deepEqual([late.start, late.got], ["7-5", ["7-6"]]);
});

test("`latest` does not get what was published during an outage before it, nor the client's own earlier message", async () => {
  const { client, sockets } = scripted();
  listen(client);
  await settle();
  await sockets[0].accept("7-0");
  client.publish("news", "mine");
  await settle();
  await sockets[0].ack();
  const afterAck = listen(client);
  await settle();
  await sockets[0].drop();
  const offline = listen(client);
  await pass(600);
  await sockets[1].accept("7-2");
  await sockets[1].say({ type: "items", items: range(1, 3) });
  assert.deepEqual([afterAck.got, offline.got], [["7-2", "7-3"], ["7-3"]]);
});

test("listeners that are closed before they are ready hold nothing", async () => {
  const { client, sockets } = scripted();
  const both = [listen(client, { from: "last:50" }), listen(client)];
  await settle();
  for (const one of both) one.close();
  await settle();
  assert.deepEqual([client.status.state, sockets[0].closed], ["idle", true]);
});

test("a bad `from` ends only the listener that gave it", async () => {
  mock.method(console, "error", () => {});
  const { client, sockets } = scripted();
  const bad = listen(client, { from: "last:0" });
  listen(client);
  await settle();
  sockets[0].open();
  await sockets[0].refuse("subscribe", { code: "invalid_argument", field: "from", advice: "give_up" });
  await assert.rejects(bad.ready, { field: "from" });
  assert.deepEqual(sockets[0].take("subscribe").map(({ from }) => from), ["latest"]);
});

test("a handler that hangs does not stop the topic's other listener, and catches up later", async () => {
  const { client, sockets, requests } = scripted();
  let release, slow = 0;
  client.subscribe("news", () => (slow++ ? undefined : new Promise((done) => (release = done))));
  const fast = listen(client);
  await settle();
  await sockets[0].accept("7-0");
  for (let from = 1; from < 1500; from += 100) await sockets[0].say({ type: "items", items: range(from, from + 99) });
  assert.deepEqual([fast.got.length, sockets[0].take("unsubscribe")], [1500, []]);
  release();
  await settle();
  const from = requests[0].url.searchParams.get("from");
  await requests[0].json(page(from, "7-1500", range(Number(from.slice(2)) + 1, 1500)));
  await sockets[0].say({ type: "items", items: range(1501, 1501) });
  assert.equal(slow, 1501);
});

test("a listener that reads older messages outlasts an outage", async () => {
  const { client, sockets, requests } = scripted({ timeout: 1000 });
  listen(client);
  await settle();
  await sockets[0].accept("7-1");
  const late = listen(client, { from: "earliest" });
  for (let failed = 0; failed < 4; failed++) {
    for (let n = 0; n < 100 && requests.length === failed; n++) await pass(100);
    await pass(400);
    await requests[failed].fail();
  }
  client.retry();
  await settle();
  await requests[4].json(page("7-0", "7-1", range(1, 1)));
  assert.deepEqual(late.got, ["7-1"]);
});

/** Reads one message with `keep: "inbox"`, and returns where the subscription began. */
async function visit(store, topic, position) {
  const { client, sockets } = scripted();
  listen(client, { keep: "inbox", store, from: "earliest" }, topic);
  await settle();
  sockets[0].open();
  const { from } = sockets[0].sent.find(({ type }) => type === "subscribe");
  await sockets[0].answer("7-0");
  await sockets[0].say({ type: "items", items: [message(position, 1, { topic })] });
  await client.close();
  await settle();
  return from;
}

const storeOf = (map) => ({ getItem: (key) => map.get(key) ?? null, setItem: (key, value) => void map.set(key, value) });

test("`keep` stores a position for each topic, and starts over when its key is removed", async () => {
  const kept = new Map(), store = storeOf(kept);
  assert.equal(await visit(store, "user.anna", "7-5"), "earliest");
  assert.equal(await visit(store, "user.ben", "7-8"), "earliest");
  assert.equal(await visit(store, "user.anna", "7-6"), "7-5");
  kept.delete("inbox");
  assert.equal(await visit(store, "user.anna", "7-1"), "earliest");
});

test("`keep` gives the position of an earlier release to the first topic only", async () => {
  const store = storeOf(new Map([["inbox", "7-4"]]));
  assert.equal(await visit(store, "user.anna", "7-5"), "7-4");
  assert.equal(await visit(store, "user.ben", "7-1"), "earliest");
});

test("`keep` works with an asynchronous store that ignores keys", async () => {
  let saved;
  const store = { getItem: async () => saved, setItem: async (_, value) => void (saved = value) };
  await visit(store, "orders", "7-5");
  assert.equal(await visit(store, "orders", "7-6"), "7-5");
});

test("a second listener of a topic without messages does not ask for a head that polls never reach", async () => {
  const { client, sockets, requests } = scripted();
  listen(client);
  await settle();
  await sockets[0].accept("9-0");
  const late = listen(client, { from: "first" });
  await settle();
  assert.equal(requests[0].url.search, "?topic=news&from=first&limit=1000");
  await requests[0].json(page(undefined, "7-0"));
  await sockets[0].say({ type: "items", items: [message("10-1")] });
  assert.deepEqual(late.got, ["10-1"]);
});
