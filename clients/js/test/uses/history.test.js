// History, times, deletions and large payloads on a real node that requires tokens.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { feed } from "../../src/feed.js";
import { connect } from "../../src/index.js";
import { grant } from "../../src/token.js";
import { relay } from "../nodes/relay.js";
import { eventually } from "../users.js";
import { SECRET, startClosed } from "./closed.js";

const ALL = { subscribe: [">"], publish: [">"], delete: ["chat.>"] };
const dataOf = (items) => items.map(({ data, reason }) => reason ?? data);

let cluster;
before(async () => {
  cluster = await startClosed(1);
  await cluster.command("topic", "set", "large.>", "--max-payload", "1MiB", "--retain-bytes", "16MiB");
});
after(() => cluster?.stop());

function open(t, via, rights = ALL, url = cluster.edges) {
  const client = connect(url, { transports: [via], token: () => grant(SECRET, "anna", rights) });
  t.after(() => client.close());
  return client;
}

/** Publishes the numbers from 1, and returns their positions. */
async function fill(client, topic, count) {
  const acks = await client.publishMany(Array.from({ length: count }, (_, n) => ({ topic, data: n + 1 })));
  return acks.map(({ position }) => position);
}

/** Returns a time after that of a topic's last message, once the clock has reached it. */
async function timeAfter(client, topic) {
  const time = new Date(Date.parse((await client.history(topic)).items[0].time) + 1);
  await eventually(() => Date.now() > time, true);
  return time;
}

test("history pages backwards from the head, a position or a time, and skips deleted messages", async (t) => {
  const client = open(t, "ws"), topic = "chat.pages", positions = await fill(client, topic, 5);
  const time = await timeAfter(client, topic);
  await client.publish(topic, 6);
  await client.deleteMessage(topic, positions[2]);
  const readAll = async (before) => {
    const page = await client.history(topic, { limit: 2, before });
    return [...dataOf(page.items), ...(page.more ? await readAll(page.before) : [])];
  };
  await eventually(readAll, [6, 5, 4, 2, 1]);
  assert.deepEqual([await readAll(time), await readAll(positions[1])], [[5, 4, 2, 1], [1]]);
  const page = await client.page(topic, { last: 4 });
  assert.deepEqual([dataOf(page.items), page.more], [["deleted", 4, 5, 6], true]);
  assert.deepEqual((await client.history("chat.unused")).items, []);
  await assert.rejects(client.history(topic, { before: new Date(NaN) }), { code: "invalid_argument", field: "before" });
});

test("a deletion needs its right, and a position that the topic has", async (t) => {
  const client = open(t, "ws"), topic = "chat.rights", [position] = await fill(client, topic, 1);
  const user = open(t, "ws", { subscribe: [">"], publish: [">"] });
  await assert.rejects(user.deleteMessage(topic, position), { code: "forbidden" });
  await assert.rejects(user.deleteTopic(topic), { code: "forbidden" });
  await assert.rejects(client.deleteMessage(topic, `${position}0`), { code: "expectation_failed", head: position });
  assert.deepEqual([await client.deleteTopic(topic), await client.deleteTopic(topic)], [true, false]);
  await eventually(async () => (await client.history(topic)).items, []);
});

for (const via of ["ws", "sse", "poll"]) {
  test(`${via}: a subscription starts at a time, and resumes from its position`, async (t) => {
    const way = await relay(cluster.edges[0]), client = open(t, via, ALL, way.url);
    t.after(() => way.close());
    const topic = `chat.time.${via}`, [first, second] = [[], []];
    await fill(client, topic, 2);
    const from = await timeAfter(client, topic);
    await client.publish(topic, 3);
    await client.subscribe(topic, ({ data }) => first.push(data), { from }).ready;
    await client.subscribe(topic, ({ data }) => second.push(data), { from: `time:${from.toISOString()}` }).ready;
    await eventually(() => [first, second], [[3], [3]]);
    way.cut();
    await client.publish(topic, 4);
    await eventually(() => [first, second], [[3, 4], [3, 4]]);
  });

  test(`${via}: a feed drops an announced message, and scrolls back past deleted ones`, async (t) => {
    const client = open(t, via), topic = `chat.feed.${via}`, positions = await fill(client, topic, 8);
    const list = feed(client, topic, { last: 3 }), rows = () => dataOf(list.get().rows);
    list.subscribe(() => {});
    await eventually(rows, [6, 7, 8]);
    for (const n of [4, 7]) await client.deleteMessage(topic, positions[n - 1], { announce: true });
    await eventually(() => list.get().unread(positions[0]), 5);
    while (list.get().more) await list.get().older();
    assert.deepEqual(rows(), [1, 2, 3, 5, 6, 8]);
    const late = feed(open(t, via), topic);
    late.subscribe(() => {});
    await eventually(() => [late.get().state, dataOf(late.get().rows)], ["live", rows()]);
  });

  test(`${via}: a payload of 1 MiB needs a rule, and a writer stops at one that is refused`, async (t) => {
    const client = open(t, via), received = [];
    const sent = [new Uint8Array(2 ** 20).fill(7), "x".repeat(2 ** 20), "small"];
    await client.subscribe(`large.${via}`, ({ data }) => received.push(data)).ready;
    await Promise.all(sent.map((data) => client.publish(`large.${via}`, data)));
    await eventually(() => received.length, 3);
    assert.deepEqual(received, sent);

    const topic = `chat.large.${via}`, writer = client.stream(topic);
    for (const data of ["first", "x".repeat(70_000), "third"]) await writer.write(data);
    await assert.rejects(writer.end("done"), { code: "payload_too_large", outcome: "not_placed" });
    // The second client may not publish to any large topic, so the node does not even read all of its frame.
    for (const sender of [client, open(t, via, { publish: ["chat.>"] })]) {
      const [refused, next] = [sender.publish(topic, sent[0]), sender.publish(topic, "next")];
      await assert.rejects(refused, { code: "payload_too_large", outcome: "not_placed" });
      await next;
    }
    assert.deepEqual(dataOf((await client.history(topic)).items), ["next", "next", "first"]);
  });
}
