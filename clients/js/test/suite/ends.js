// Topics that end: their writers, and every kind of reader.

import assert from "node:assert/strict";
import { test } from "node:test";
import { admin } from "../../src/admin.js";
import { feed } from "../../src/feed.js";
import { poll } from "../../src/poll.js";
import { eventually } from "../users.js";
import { aborted, all, brief, TRANSPORTS } from "./support.js";

async function written(client, topic, ...words) {
  const run = await client.open(topic);
  for (const word of words) await run.write(word);
  return run;
}

export function ends(node) {
  for (const via of TRANSPORTS) {
    test(`${via}: a reader gets the words and the end, and its other topics continue`, async (t) => {
      const client = node.client(t, { transports: [via] }), [topic, news] = [node.topic("run"), node.topic("news")], seen = [], others = [];
      const reader = client.subscribe(topic, (message) => seen.push(brief(message)), { end: (reason) => seen.push(reason) });
      await Promise.all([reader.ready, client.subscribe(news, ({ data }) => others.push(data)).ready]);
      const states = new Set();
      t.after(client.watch(({ state }) => states.add(state)));

      assert.equal(await (await written(client, topic, "To ", "be")).end("."), "done");
      await reader.done;
      assert.deepEqual(seen, ["To ", "be", ".<done>", "done"]);
      await client.publish(news, "more");
      await eventually(() => others, ["more"]);
      assert.deepEqual([...states], ["live"]);
    });

    test(`${via}: late readers finish, wherever they start`, async (t) => {
      const client = node.client(t, { transports: [via] }), topic = node.topic("run");
      await (await written(client, topic, "a", "b")).fail({ why: "tired" });
      const reasons = [], end = (reason) => reasons.push(reason);
      const [first, last, latest] = await Promise.all(["first", "last:1", "latest"].map((from) => all(client.items(topic, { from, end }))));
      assert.deepEqual(first.map(({ data }) => data), ["a", "b", { why: "tired" }]);
      assert.deepEqual([last.map(({ end }) => end), latest], [["failed"], []]);
      assert.deepEqual(reasons, ["failed", "failed", "failed"]);
      assert.deepEqual(await all(client.items(topic)), []);
    });

    test(`${via}: the end follows the gap of a last message that is gone`, async (t) => {
      const client = node.client(t, { transports: [via] }), [trimmed, deleted] = [node.topic("run"), node.topic("run")];
      await client.trim(trimmed, (await client.publish(trimmed, "bye", { end: "done" })).position);
      await client.deleteMessage(deleted, (await client.publish(deleted, "bye", { end: "stopped" })).position, { announce: true });
      for (const [topic, expected] of [[trimmed, ["gap trimmed", "done"]], [deleted, ["gap deleted", "stopped"]]]) {
        const seen = [], take = (item) => seen.push(brief(item));
        await client.subscribe(topic, take, { from: "first", gap: take, end: (reason) => seen.push(reason) }).done;
        assert.deepEqual(seen, expected);
      }
    });

    test(`${via}: Stop aborts the writer's signal`, async (t) => {
      const topic = node.topic("run"), run = await node.client(t, { transports: [via] }).open(topic), other = node.client(t);
      assert.equal(await other.stop(topic), "stopped");
      await run.write("too late");
      await aborted(run.signal);
      assert.deepEqual([run.signal.reason.name, run.signal.reason.code, run.signal.reason.end], ["AbortError", "topic_ended", "stopped"]);
      await assert.rejects(run.write("later"), { code: "topic_ended", outcome: "not_placed", end: "stopped" });
      assert.deepEqual([await run.end(), await run.fail()], ["stopped", "stopped"]);
      assert.deepEqual((await all(other.items(topic, { from: "first" }))).map(brief), ["<stopped>"]);
    });
  }

  test("a slow reader gets all messages before the end, beside a fast one", async (t) => {
    const client = node.client(t), topic = node.topic("run"), numbers = Array.from({ length: 2500 }, (_, number) => number);
    const slow = client.items(topic, { from: "first" }), fast = all(client.items(topic, { from: "first" }));
    await (await written(node.client(t), topic, ...numbers)).end();
    assert.deepEqual((await fast).map(brief), [...numbers, "<done>"]);
    assert.deepEqual((await all(client.items(topic, { from: "last:2" }))).map(brief), [2499, "<done>"]);
    assert.deepEqual((await all(slow)).map(brief), [...numbers, "<done>"]);
  });

  test("open says why it cannot begin", async (t) => {
    const client = node.client(t), [taken, stopped] = [node.topic("run"), node.topic("run")];
    await client.open(taken);
    await client.stop(stopped);
    await assert.rejects(client.open(taken), { code: "expectation_failed" });
    await assert.rejects(client.open(stopped), { code: "topic_ended", end: "stopped" });
    await assert.rejects(client.open(node.topic("news")), { code: "unsupported", message: /--end-after/ });
    await assert.rejects(client.stop(node.topic("news")), { code: "invalid_argument", field: "end" });
  });

  test("the first end wins, and its retry is a duplicate", async (t) => {
    const client = node.client(t), topic = node.topic("run"), last = { end: "done", key: "last" };
    const ack = await client.publish(topic, "bye", last);
    assert.equal(ack.end_after_ms, 30_000);
    assert.deepEqual(await client.publish(topic, "bye", last), { ...ack, duplicate: true });
    await assert.rejects(client.publish(topic, "more", { expect: "0-0" }), { code: "topic_ended", end: "done", head: ack.position });
    assert.equal(await client.stop(topic), "done");
    await client.deleteTopic(topic);
    assert.equal(await client.stop(topic), "stopped");
  });

  test("only an administrator may end a topic as abandoned", async (t) => {
    const user = node.client(t, { user: "anna", rights: { publish: ["run.>"] } }), topic = node.topic("run");
    await assert.rejects(user.publish(topic, "", { end: "abandoned" }), { code: "forbidden", field: "end" });
    await assert.rejects(user.publish(topic, "", { end: "over" }), { code: "invalid_argument", field: "end" });
    await node.client(t).publish(topic, "", { end: "abandoned" });
    assert.equal(await user.stop(topic), "abandoned");
  });

  test("a run that has lost a message cannot be done, but can fail", async (t) => {
    const client = node.client(t), topic = node.topic("run"), run = await written(client, topic, "a", "x".repeat(70_000));
    await assert.rejects(run.end(), { code: "payload_too_large" });
    assert.equal(run.signal.reason.code, "payload_too_large");
    assert.equal(await run.fail(), "failed");
    assert.deepEqual((await all(client.items(topic, { from: "first" }))).map(brief), ["a", "<failed>"]);
  });

  test("the topic of a writer that is gone is abandoned", async (t) => {
    const [writer, reader] = [node.client(t), node.client(t)], topic = node.topic("brief");
    const run = await writer.open(topic);
    await writer.close();
    assert.equal(run.signal.reason.code, "closed");
    assert.deepEqual((await all(reader.items(topic, { from: "first" }))).map(brief), ["<abandoned>"]);
  });

  test("a silent writer sends keepalives that no reader shows, and learns of a Stop", async (t) => {
    const client = node.client(t), topic = node.topic("silent"), matched = [];
    await admin(client).setRule(topic, { end_after: "6s" });
    await client.subscribe("silent.>", (message) => matched.push(brief(message))).ready;
    const run = await written(node.client(t), topic, "a");
    await eventually(async () => Number((await client.page(topic)).head.split("-")[1]) >= 3, true);

    const list = feed(client, topic);
    t.after(list.subscribe(() => {}));
    await eventually(() => [list.get().state, list.get().rows.map(brief), list.get().unread()], ["live", ["a"], 1]);
    assert.deepEqual([(await client.page(topic)).items.map(brief), (await client.history(topic)).items.map(brief)], [["a"], ["a"]]);

    await client.stop(topic);
    await aborted(run.signal);
    await eventually(() => [list.get().state, list.get().end, matched], ["live", "stopped", ["a", "<stopped>"]]);
  });

  test("a page has the end, and is empty only if nothing precedes its keepalives", async (t) => {
    const client = node.client(t), topic = node.topic("run"), keepalive = { topic, data: "", event: "fanfare.keepalive" };
    await client.publishMany([keepalive, { topic, data: "a" }, { topic, data: "b" }, keepalive, keepalive, { topic, data: "c", end: "done" }]);
    const pages = [await client.page(topic, { last: 1 })];
    while (pages.at(-1).more) pages.push(await client.page(topic, { last: 1, before: pages.at(-1).items[0].position }));
    assert.deepEqual(pages.map(({ items, end }) => [items.map(brief), end]), [[["c<done>"], "done"], [["b"], undefined], [["a"], undefined], [[], undefined]]);
  });

  test("short polling stops at the end", async (t) => {
    const client = node.client(t), topic = node.topic("run"), seen = [];
    await (await written(client, topic, "a")).end();
    const { url, fetch } = await node.authorized();
    await new Promise((done) => t.after(poll(url, topic, (message) => seen.push(brief(message)), { fetch, end: (reason) => done(seen.push(reason)) })));
    assert.deepEqual(seen, ["a", "<done>", "done"]);
  });
}
