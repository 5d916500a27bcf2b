// The client against a real cluster, whose binary FANFARE_BIN names: through a relay that breaks its connections.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import WebSocket from "ws";
import { startDev } from "../../../../tests/launcher/dev.js";
import { until } from "../../../../tests/launcher/process.js";
import { connect, distance } from "../../src/index.js";
import { relay } from "./relay.js";

let cluster;
before(async () => (cluster = await startDev()));
after(() => cluster?.stop());

const CUTS = Number(process.env.CUTS ?? 200);

test("three lines subscribe and publish", async () => {
  const fanfare = connect(cluster.edges[0]);
  const got = new Promise((done) => fanfare.subscribe("hello", ({ data }) => done(data)));
  const { position, reached, duplicate } = await fanfare.publish("hello", "hello");
  assert.equal(await got, "hello");
  assert.deepEqual([reached, duplicate], ["durable", false]);
  assert.match(position, /^\d+-1$/);
  await fanfare.close();
});

test("all kinds of payloads, pages, and a loop", async () => {
  const fanfare = connect(cluster.edges, { WebSocket });
  const sent = [{ home: 2 }, "text", new Uint8Array([0, 255]), null, [1]];
  for (const data of sent) await fanfare.publish("kinds", data, { event: "kind", tags: { lang: "en" } });
  const { items, head, more } = await fanfare.page("kinds", { last: 3 });
  assert.deepEqual(items.map(({ data }) => data), sent.slice(2));
  assert.equal(more, true);
  const older = await fanfare.page("kinds", { last: 3, before: items[0].position });
  assert.deepEqual(older.items.map(({ data }) => data), sent.slice(0, 2));
  assert.equal(older.more, false);
  assert.equal(distance(older.items[0].position, head), 4);
  const seen = [];
  for await (const { data, event, tags, backlog } of fanfare.items("kinds", { from: "earliest" })) {
    seen.push(data);
    assert.deepEqual([event, tags, backlog], ["kind", { lang: "en" }, true]);
    if (seen.length === sent.length) break;
  }
  assert.deepEqual(seen, sent);
  await assert.rejects(fanfare.publish("kinds", 1, { expect: "1-1" }), { code: "expectation_failed", head });
  await assert.rejects(fanfare.publish("no*topic", 1), { code: "invalid_topic", outcome: "not_placed", field: "topic" });
  await fanfare.close();
});

for (const via of ["ws", "sse", "poll"]) {
  test(`several topics over ${via}, each from a position of its own`, async () => {
    const fanfare = connect(cluster.edges, { WebSocket, transports: [via] }), got = [];
    const name = (topic) => `${via}.${topic}`;
    const acks = await Promise.all([1, 2, 3].map((data) => fanfare.publish(name("a"), data)));
    await fanfare.publish(name("b"), 1);
    const listen = (topic, from) => fanfare.subscribe(name(topic), ({ data }) => got.push(`${topic}${data}`), { from }).ready;
    await Promise.all([listen("a", acks[0].position), listen("b", "earliest"), listen("c")]);
    await fanfare.publish(name("c"), 1);
    await until("all messages", () => got.length >= 4, 10_000);
    assert.deepEqual(got.sort(), ["a2", "a3", "b1", "c1"]);
    assert.equal(fanfare.status.via, via);
    await fanfare.close();
  });
}

test("more messages than the outbox holds in one call", async () => {
  const fanfare = connect(cluster.edges);
  const acks = await fanfare.publishMany(Array.from({ length: 1500 }, (_, n) => ({ topic: `user.${n % 50}`, data: n })));
  assert.deepEqual([acks.length, acks.at(-1).topic], [1500, "user.49"]);
  await fanfare.close();
});

test("a reader from the first message of a long stream is told that its beginning is gone", async () => {
  const fanfare = connect(cluster.edges, { WebSocket }), writer = fanfare.stream("run"), words = [];
  for (let n = 1; n <= 1500; n++) await writer.write(n);
  await writer.end("", { event: "done" });
  for await (const item of fanfare.items("run", { from: "first" })) {
    if (item.event === "done") break;
    words.push(item.type === "gap" ? { missed: item.missed } : item.data);
  }
  const [{ missed }, ...rest] = words;
  assert.deepEqual(rest, Array.from({ length: 1500 - missed }, (_, n) => missed + n + 1));
  await fanfare.close();
});

test("a silent connection is noticed, and nothing is lost", async () => {
  const way = await relay(cluster.edges[1]), publisher = connect(cluster.edges[0]);
  const fanfare = connect([way.url, cluster.edges[2]], { WebSocket, heartbeat: 5_000 }), got = [], states = [];
  fanfare.watch(({ state }) => state === states.at(-1) || states.push(state));
  await fanfare.subscribe("silent", ({ data }) => got.push(data)).ready;
  way.stall();
  await publisher.publish("silent", "while it hangs");
  const mine = fanfare.publish("silent", "mine");
  assert.equal((await mine).duplicate, false);
  await until("both messages", () => got.length === 2, 10_000);
  assert.deepEqual(got, ["while it hangs", "mine"]);
  assert.deepEqual(states, ["idle", "connecting", "live", "checking", "connecting", "live"]);
  await Promise.all([fanfare.close(), publisher.close()]);
  await way.close();
});

test("where WebSocket is blocked it uses an event stream, and comes back when it may", async () => {
  const way = await relay(cluster.edges[0]), fanfare = connect(way.url, { WebSocket }), got = [];
  way.block(/\/v1\/ws/);
  await fanfare.subscribe("blocked", ({ data }) => got.push(data)).ready;
  assert.equal(fanfare.status.via, "sse");
  await fanfare.publish("blocked", 1);
  way.block(undefined);
  fanfare.retry();
  await until("a WebSocket", () => fanfare.status.via === "ws", 10_000);
  await fanfare.publish("blocked", 2);
  await until("both messages", () => got.length === 2, 10_000);
  assert.deepEqual(got, [1, 2]);
  await fanfare.close();
  await way.close();
});

test(`${CUTS} forced reconnects at 100 messages a second: nothing lost, doubled or out of order`, async () => {
  const ways = await Promise.all(cluster.edges.map((url) => relay(url))), urls = ways.map(({ url }) => url);
  const publisher = connect(urls.slice().reverse(), { WebSocket }), failures = [];
  const readers = ["ws", "sse", "poll"].map((via) => {
    const client = connect(urls, { WebSocket, transports: [via] });
    const seen = [];
    const subscription = client.subscribe("torture", ({ data, position }) => seen.push([data, position]), { gap: (gap) => failures.push(gap) });
    return { client, seen, subscription };
  });
  await Promise.all(readers.map(({ subscription }) => subscription.ready));
  const clients = [publisher, ...readers.map(({ client }) => client)];
  let sent = 0;
  const acks = [], beat = setInterval(() => acks.push(publisher.publish("torture", ++sent).catch((error) => failures.push(error))), 10);
  for (let cuts = 0; cuts < CUTS; cuts++) {
    const before = readers.map(({ seen }) => seen.length);
    for (const way of ways) way.cut();
    await until("messages after a cut", () => {
      for (const client of clients) if (client.status.state === "connecting") client.retry();
      return readers.every(({ seen }, n) => seen.length > before[n]);
    }, 30_000);
  }
  clearInterval(beat);
  const placed = await Promise.all(acks);
  await until("all messages", () => readers.every(({ seen }) => seen.length >= sent), 30_000);
  assert.deepEqual(failures, []);
  const expected = Array.from({ length: sent }, (_, n) => n + 1);
  for (const { seen, client } of readers) {
    assert.deepEqual(seen.map(([data]) => data), expected);
    assert.deepEqual(seen.map(([, position]) => position), placed.map(({ position }) => position));
    await client.close();
  }
  await publisher.close();
  await Promise.all(ways.map((way) => way.close()));
  console.log(`${sent} messages, ${placed.filter(({ duplicate }) => duplicate).length} acked at a second sending`);
});
