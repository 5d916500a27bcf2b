// Authors, sending through a backend, trimming, and retries in another trace.

import assert from "node:assert/strict";
import { test } from "node:test";
import { feed } from "../../src/feed.js";
import { eventually } from "../users.js";
import { brief } from "./support.js";

export function additions(node) {
  test("a backend names the author only with that right", async (t) => {
    const topic = node.topic("chat"), backend = node.client(t, { rights: { publish: [">"], history: [">"], author: ["chat.>"] } });
    const { position } = await backend.publish(topic, "hi", { author: "anna", key: "k" });
    assert.equal((await backend.page(topic, { atLeast: position })).items[0].by, "anna");
    await assert.rejects(backend.publish(topic, "hi", { author: "ben", key: "k" }), { code: "idempotency_mismatch" });
    await assert.rejects(backend.publish(topic, "hi", { author: "$system" }), { code: "invalid_argument", field: "author" });
    await assert.rejects(backend.publish(node.topic("news"), "hi", { author: "anna" }), { code: "forbidden", field: "author" });
  });

  test("a feed sends through a backend, and a retry repeats the key", async (t) => {
    const topic = node.topic("chat"), backend = node.client(t), keys = [];
    async function send(data, { key, tags }) {
      keys.push(key);
      if (keys.length === 1) throw new Error("the backend is down");
      const ack = await backend.publish(topic, data.toUpperCase(), { key, tags: { echo: tags.echo }, author: "anna" });
      return data === "acked" ? ack : undefined;
    }
    const list = feed(node.client(t, { user: "anna", rights: { subscribe: [topic] } }), topic, { send });
    const rows = () => list.get().rows.map(({ id, state, data, by }) => [keys.indexOf(id), state, data, by]);
    t.after(list.subscribe(() => {}));
    await eventually(() => list.get().state, "live");

    list.get().send("hi");
    await eventually(rows, [[0, "failed", "hi", undefined]]);
    const [{ retry, why }] = list.get().rows;
    assert.equal(why.message, "the backend is down");
    retry();
    await eventually(rows, [[0, "sent", "HI", "anna"]]);
    retry();
    list.get().send("acked");
    await eventually(rows, [[0, "sent", "HI", "anna"], [2, "sent", "ACKED", "anna"]]);
    assert.deepEqual([keys.length, keys[1]], [3, keys[0]]);
  });

  test("trimming leaves one gap, needs the right to delete, and can be repeated", async (t) => {
    const client = node.client(t), topic = node.topic("doc"), acks = await client.publishMany(["a", "b", "c"].map((data) => ({ topic, data })));
    await assert.rejects(node.client(t, { user: "anna", rights: { publish: [topic] } }).trim(topic, acks[1].position), { code: "forbidden" });
    await client.trim(topic, acks[1].position);
    await client.trim(topic, acks[0].position);
    const items = client.items(topic, { from: "first" }), gap = (await items.next()).value;
    assert.deepEqual([gap.reason, gap.by, gap.to, gap.missed, brief((await items.next()).value)], ["trimmed", undefined, acks[1].position, 2, "c"]);
    await assert.rejects(client.trim(topic, acks[2].position.replace(/\d+$/, "4")), { code: "expectation_failed", head: acks[2].position });
    await assert.rejects(client.trim(node.topic("doc"), acks[0].position), { code: "topic_not_found" });
  });

  test("a retry in another span is a duplicate", async (t) => {
    const client = node.client(t), topic = node.topic("news");
    const inSpan = (span) => client.publish(topic, "hi", { key: "k", tags: { traceparent: `00-${"a".repeat(32)}-${span.repeat(16)}-01` } });
    assert.deepEqual([(await inSpan("1")).duplicate, (await inSpan("2")).duplicate], [false, true]);
  });
}
