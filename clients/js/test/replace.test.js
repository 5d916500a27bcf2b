// The publish option `replace`.

import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "../src/index.js";
import { state } from "../src/state.js";
import { tabs } from "../src/tabs.js";
import { fakeServer } from "../src/testing.js";
import { link } from "./link.js";
import { pass, scripted, settle, stopTime } from "./scripted.js";
import { TRANSPORTS } from "./suite/support.js";

stopTime();

const replace = true;
const outcomes = async (promises) => (await Promise.allSettled(promises)).map(({ value, reason }) => reason?.code ?? (value.replaced ? "replaced" : "stored"));
const dataOf = (frames) => frames.map(({ data }) => data);

async function connected(t, options) {
  const it = scripted(options);
  t.after(() => void it.client.close());
  it.client.subscribe("news", () => {});
  await settle();
  await it.sockets[0].accept();
  return { ...it, socket: it.sockets[0] };
}

test("each topic and name has one message in flight, and only the newest waits", async (t) => {
  const { client, socket } = await connected(t), results = [];
  for (const n of [1, 2, 3]) {
    results.push(client.publish("news", `a${n}`, { replace, set: "a" }));
    await settle();
  }
  results.push(client.publish("news", "", { replace, unset: "a" }));
  for (const [topic, data, more] of [["news", "b", { set: "b" }], ["news", "event", { event: "a" }], ["other", "other", { set: "a" }]]) client.publish(topic, data, { replace, ...more });
  await settle();
  const first = await socket.ack();
  assert.deepEqual([dataOf(first), Object.keys(first[0])], [["a1", "b", "event", "other"], ["type", "id", "topic", "set", "data", "in_order"]]);
  assert.deepEqual((await socket.ack()).map(({ unset }) => unset), ["a"]);
  assert.deepEqual(await outcomes(results), ["stored", "replaced", "replaced", "stored"]);
  assert.deepEqual(await results[1], { topic: "news", reached: "none", duplicate: false, replaced: true });
});

test("replaceable and ordinary messages of a topic keep their order", async (t) => {
  const { client, socket } = await connected(t), sent = [];
  const publish = async (data, options) => (client.publish("news", data, options), settle());
  await publish(1, { replace });
  await publish(2, { replace });
  await publish("ordinary");
  sent.push(dataOf(await socket.ack()));
  await publish(3, { replace });
  await publish("next");
  await publish(4, { replace });
  for (let count = 0; count < 2; count++) sent.push(dataOf(await socket.ack()));
  assert.deepEqual(sent, [[1], [2, "ordinary", "next"], [4]]);
});

test("nothing is retried, and a failure stops no other message", async (t) => {
  const { client, socket, sockets } = await connected(t);
  const refused = outcomes([client.publish("news", 1, { replace })]);
  await settle();
  await socket.refuse("publish", { code: "overloaded", advice: "retry_later" });
  const lost = outcomes([client.publish("news", 2, { replace }), client.publish("news", "ordinary")]);
  await settle();
  await socket.drop();
  await pass(1000);
  await sockets[1].accept();
  assert.deepEqual([dataOf(await sockets[1].ack()), await refused, await lost], [["ordinary"], ["overloaded"], ["outcome_unknown", "stored"]]);
});

test("after a refusal, a busy topic starts afresh, because a node refuses all that must keep their order", async (t) => {
  const { client, socket } = await connected(t), report = (name) => (client.publish("news", name, { replace, set: name }).catch(() => {}), settle());
  const refuse = ({ id }) => socket.say({ type: "error", id, code: "overloaded", advice: "retry_later", outcome: "not_placed" });
  for (const name of ["a", "b"]) await report(name);
  const [first, second] = socket.take("publish");
  await refuse(first);
  await report("c");
  await refuse(second);
  assert.deepEqual((await socket.ack()).map(({ data, in_order }) => [data, in_order]), [["c", false]]);
});

test("a message that is wrong in itself fails even if a newer one waits", async (t) => {
  const { client, socket } = await connected(t), first = outcomes([client.publish("news", 1, { replace })]);
  await settle();
  client.publish("news", 2, { replace });
  await socket.refuse("publish", { code: "invalid_payload", advice: "give_up" });
  assert.deepEqual([await first, dataOf(await socket.ack())], [["invalid_payload"], [2]]);
});

test("a waiting message has its own timeout, and later ones do not fail with it", async (t) => {
  const server = fakeServer(), client = connect("http://fake", { ...server.options, timeout: 4000, transports: ["ws"] });
  t.after(() => void client.close());
  server.stop();
  client.subscribe("news", () => {});
  const early = outcomes([client.publish("news", 1, { replace, event: "a" }), client.publish("news", 2, { replace, event: "b" })]);
  await pass(3000);
  const late = outcomes([client.publish("news", 3, { replace, event: "b" }), client.publish("news", 4)]);
  await pass(1500);
  server.start();
  await pass(2500);
  assert.deepEqual([await early, await late, dataOf(server.messages("news"))], [["unreachable", "replaced"], ["stored", "stored"], [3, 4]]);
});

test("a message waits for the token that its topic needs", async (t) => {
  let calls = 0;
  const { client, socket } = await connected(t, { token: () => `token-${++calls}` }), result = outcomes([client.publish("cursors", 1, { replace })]);
  await settle();
  await socket.refuse("publish", { code: "forbidden", advice: "give_up" });
  await pass(1100);
  await socket.refresh();
  assert.deepEqual([dataOf(await socket.ack()), await result], [[1], ["stored"]]);
});

test("options that need every message are refused", async (t) => {
  const { client } = await connected(t);
  for (const [field, value] of Object.entries({ key: "k", expect: "7-1", expect_value: "0-0", end: "done" })) {
    await assert.rejects(client.publish("news", 1, { replace, [field]: value }), { code: "invalid_argument", field, outcome: "not_placed" });
  }
  await assert.rejects(client.stream("news").write(1, { replace }), { code: "invalid_argument", field: "replace" });
});

for (const via of [...TRANSPORTS, "post", "tabs"]) {
  for (const frozenFor of [5e3, 12e3, 25e3]) {
    test(`${via}: after ${frozenFor / 1e3} s of a frozen link, others get one stale position and end with the newest`, async (t) => {
      const server = fakeServer({ rules: { cursors: { state: "shared" } } }), way = link(t, server), results = [];
      const options = { ...way.options, ...{ post: {}, tabs: { share: tabs(frozenFor) } }[via] ?? { transports: [via] } };
      const [client, otherTab] = [0, 1].map(() => connect("http://fake", options)), cursors = state(client, "cursors");
      t.after(() => [client, otherTab].forEach((one) => one.close()));
      if (via === "tabs") otherTab.subscribe("cursors", () => {});
      if (via !== "post") t.after(cursors.subscribe(() => {}));
      let newest;
      async function move(time) {
        for (; time > 0; time -= 100) {
          results.push(cursors.set("anna", (newest = Date.now()), { replace }));
          await pass(100);
        }
      }
      await move(1e3);
      const before = server.messages("cursors").length;
      way.frozen = true;
      await move(frozenFor);
      way.frozen = false;
      await pass(20e3);
      const stale = dataOf(server.messages("cursors").slice(before));
      assert.deepEqual([stale.pop(), stale.length], [newest, 1]);
      await Promise.all(results);
    });
  }
}
