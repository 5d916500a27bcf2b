// State: the store, and what a node keeps and allows.

import assert from "node:assert/strict";
import { test } from "node:test";
import { admin } from "../../src/admin.js";
import { readState, state } from "../../src/state.js";
import { eventually } from "../users.js";
import { dataOf, pausable, TRANSPORTS } from "./support.js";

async function live(t, client, topic) {
  const store = state(client, topic);
  t.after(store.subscribe(() => {}));
  await eventually(() => store.get().state, "live");
  return store;
}

export function states(node) {
  for (const via of TRANSPORTS) {
    test(`${via}: a late joiner gets values that retention has dropped, and follows the changes`, async (t) => {
      const writer = node.client(t), topic = node.topic("small"), names = Array.from({ length: 50 }, (_, index) => `m${index}`);
      await writer.publishMany([0, 1].flatMap((data) => names.map((set) => ({ topic, data, set }))));
      const store = await live(t, node.client(t, { transports: [via] }), topic);
      assert.deepEqual([...store.get().values].map(([name, { data }]) => [name, data]), [...names].sort().map((name) => [name, 1]));

      await writer.publish(topic, "no value");
      await state(writer, topic).unset("m1");
      await store.set("a", new Uint8Array([1, 2]));
      const { values } = store.get();
      assert.deepEqual([[...values.keys()][0], values.get("a").data, values.has("m1"), values.size], ["a", new Uint8Array([1, 2]), false, 50]);
    });

    test(`${via}: a store keeps the final values, whether it opens before or after the end`, async (t) => {
      const writer = node.client(t), topic = node.topic("lot"), open = () => live(t, node.client(t, { transports: [via] }), topic);
      const early = await open();
      await writer.publishMany([{ topic, data: 110, set: "price" }, { topic, data: "", end: "done" }]);
      for (const store of [early, await open()]) {
        await eventually(() => store.get().end, "done");
        assert.deepEqual([store.get().state, dataOf(store.get())], ["live", { price: 110 }]);
        await assert.rejects(store.update("price", (old) => old + 1), { code: "topic_ended" });
      }
      assert.equal((await readState(writer, topic)).end, "done");
    });

    test(`${via}: a repeated update is recognized by its key, whatever its function does`, async (t) => {
      const client = node.client(t, { transports: [via] }), topic = node.topic("board"), store = state(client, topic);
      const add = (old = 0) => old + 1, refuse = () => Promise.reject(new Error("too low"));
      const { position } = await store.update("votes", add, { key: "a" });
      for (const change of [add, refuse]) {
        const again = await store.update("votes", change, { key: "a" });
        assert.deepEqual([again.position, again.duplicate], [position, true]);
      }
      await assert.rejects(store.update("votes", refuse, { key: "b" }), /too low/);
      assert.equal((await readState(client, topic)).head, position);
    });

    test(`${via}: a store begins before its topic does`, async (t) => {
      const store = await live(t, node.client(t, { transports: [via] }), node.topic("board"));
      await store.update("votes", (old = 0) => old + 1);
      assert.deepEqual(dataOf(store.get()), { votes: 1 });
      await store.unset("votes");
      assert.deepEqual(dataOf(store.get()), {});
    });
  }

  test("a change of a value is delivered although it has the event of a keepalive", async (t) => {
    const client = node.client(t), topic = node.topic("board"), event = "fanfare.keepalive";
    await client.publishMany([{ topic, data: 1, event, set: "a" }, { topic, data: "", event }, { topic, data: "", event, unset: "a" }]);
    assert.deepEqual((await client.page(topic)).items.map(({ set, unset }) => [set, unset]), [["a", undefined], [undefined, "a"]]);
  });

  test("values are read by name or prefix", async (t) => {
    const client = node.client(t), topic = node.topic("board");
    assert.deepEqual(dataOf(await readState(client, topic)), {});
    const acks = await client.publishMany(["a", "a.b", "ab", "b", "__proto__"].map((set) => ({ topic, data: set, set }))), atLeast = acks.at(-1).position;
    const names = async (options) => [...(await readState(client, topic, { atLeast, ...options })).values.keys()];
    assert.deepEqual([await names(), await names({ name: "a" }), await names({ prefix: "a" })], [["__proto__", "a", "a.b", "ab", "b"], ["a"], ["a", "a.b", "ab"]]);
    assert.equal((await readState(client, topic, { atLeast })).head, atLeast);
  });

  test("after a gap the store loads again, and shows the old values meanwhile", async (t) => {
    const writer = node.client(t), topic = node.topic("small"), network = pausable(node.options), views = [];
    const { position: from } = await writer.publish(topic, 1, { set: "old" });
    const store = await live(t, node.client(t, network.options), topic);
    t.after(store.subscribe((view) => views.push([view.state, dataOf(view)])));
    network.pause();
    await state(writer, topic).unset("old");
    await state(writer, topic).set("new", 2);
    await writer.trim(topic, (await writer.publish(topic, "no value")).position);
    // A node may deliver trimmed messages for a moment.
    await eventually(async () => {
      for await (const { type } of writer.items(topic, { from })) return type;
    }, "gap");
    network.resume();
    await eventually(() => views, [["live", { old: 1 }], ["loading", { old: 1 }], ["live", { new: 2 }]]);
  });

  test("deleting a message removes its value, and deleting the topic all values", async (t) => {
    const client = node.client(t), topic = node.topic("board"), store = await live(t, client, topic);
    const [replaced, current] = [await store.set("a", 1), await store.set("a", 2), await store.set("b", 3)];
    await client.deleteMessage(topic, replaced.position, { announce: true });
    await store.set("c", 4);
    assert.deepEqual(dataOf(store.get()), { a: 2, b: 3, c: 4 });
    await client.trim(topic, current.position);
    await client.deleteMessage(topic, current.position);
    await eventually(async () => [dataOf(store.get()), dataOf(await readState(client, topic))], [{ b: 3, c: 4 }, { b: 3, c: 4 }]);
    await client.deleteTopic(topic);
    await store.set("d", 5);
    assert.deepEqual(dataOf(store.get()), { d: 5 });
  });

  test("concurrent updates all count, with or without a listener", async (t) => {
    const topic = node.topic("board"), stores = [await live(t, node.client(t), topic), await live(t, node.client(t), topic), state(node.client(t), topic)];
    const acks = await Promise.all(stores.flatMap((store) => Array.from({ length: 20 }, () => store.update("votes", (old = 0) => old + 1))));
    assert.equal(new Set(acks.map(({ position }) => position)).size, 60);
    await eventually(() => dataOf(stores[0].get()), { votes: 60 });
  });

  test("a condition that fails names the value's position", async (t) => {
    const store = state(node.client(t), node.topic("board")), { position } = await store.set("a", 1, { expect_value: "0-0" });
    await assert.rejects(store.set("a", 2, { expect_value: "0-0" }), { code: "expectation_failed", outcome: "not_placed", value: position });
    await store.unset("a", { expect_value: position });
    await assert.rejects(store.set("a", 2, { expect_value: position }), { code: "expectation_failed", value: "0-0" });
  });

  test("wrong names and members are refused", async (t) => {
    const client = node.client(t), topic = node.topic("board"), store = state(client, topic);
    for (const name of ["", "a b", "a..b", "a.*", "x".repeat(129), undefined]) await assert.rejects(store.set(name, 1), { code: "invalid_argument", field: "set" });
    await assert.rejects(client.publish(topic, 1, { set: "a", unset: "b" }), { code: "invalid_argument", field: "unset" });
    await assert.rejects(client.publish(topic, 1, { expect_value: "0-0" }), { code: "invalid_argument" });
    await assert.rejects(client.publish(node.topic("news"), 1, { set: "a" }), { code: "invalid_argument", field: "set" });
  });

  test("a full state refuses only what makes it grow", async (t) => {
    const client = node.client(t), topic = node.topic("board"), store = state(client, topic), large = "x".repeat(60_000);
    const { results } = await client.publishMany(Array.from({ length: 72 }, (_, index) => ({ topic, data: large, set: `v${index}` }))).catch((error) => error);
    assert.deepEqual([results[0].reached, results.at(-1).code], ["durable", "limit_exceeded"]);
    await store.set("v0", "small");
    await store.set("new", large);
  });

  test("with `own`, users change only their names", async (t) => {
    const topic = node.topic("marks"), backend = node.client(t);
    const anna = state(node.client(t, { user: "an.na", rights: { subscribe: [topic], publish: [topic] } }), topic);
    await anna.set("an%2Ena", 1);
    await anna.set("an%2Ena.like.7", 2);
    await state(backend, topic).set("ben", 3);
    await assert.rejects(anna.set("an%2Enabel", 1), { code: "forbidden", field: "set" });
    await assert.rejects(anna.unset("ben"), { code: "forbidden", field: "unset" });

    await admin(backend).setRule(topic, { state: "off", inherit: true });
    await eventually(() => anna.unset("an%2Ena.absent").catch(({ code }) => code), "forbidden");
    await assert.rejects(state(backend, topic).set("ben", 4), { code: "invalid_argument", field: "set" });
    const { position } = await state(backend, topic).unset("ben");
    assert.deepEqual(dataOf(await readState(backend, topic, { atLeast: position })), { "an%2Ena": 1, "an%2Ena.like.7": 2 });
  });
}
