// Presence against a real cluster, whose binary FANFARE_BIN names: each transport, and nodes that are killed.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { startDev } from "../../../../tests/launcher/dev.js";
import { until } from "../../../../tests/launcher/process.js";
import { connect } from "../../src/index.js";
import { poll } from "../../src/poll.js";
import { foldMembers, join, members, who } from "../../src/presence.js";
import { tabs } from "../../src/tabs.js";

let cluster;
before(async () => (cluster = await startDev()));
after(() => cluster?.stop());

const VIAS = ["ws", "sse", "poll"];
const ids = (some) => some.map(({ id }) => id).sort().join(" ");

/** A client that tries the node with this index first. */
function client(t, via, first = 0, more = {}) {
  const made = connect([...cluster.edges.slice(first), ...cluster.edges.slice(0, first)], { transports: [via], ...more });
  t.after(() => made.close());
  return made;
}

/** Keeps the newest list of a topic, and all who were said to come or go. */
async function watch(client, topic) {
  const seen = { news: [] };
  await members(client, topic, (here) => {
    seen.here = here;
    for (const kind of ["joined", "left"]) for (const { id } of here[kind]) seen.news.push(`${kind} ${id}`);
  }).ready;
  await until("a whole list", () => !seen.here.settling);
  return seen;
}

test("on each transport members and guests come, change and go, and a refusal ends only its join", { concurrency: true }, (t) => Promise.all(VIAS.map((via, n) => t.test(via, async (t) => {
  const topic = `come.${via}`, reader = client(t, via, n), one = client(t, via);
  const seen = await watch(reader, topic);
  const [anna, guest] = [join(one, topic, { member: "anna", data: { name: "Anna & 😀" } }), join(client(t, via), topic)];
  await assert.rejects(join(one, "no*topic", { member: "anna", data: { name: "Anna & 😀" } }).ready, { code: "invalid_topic" });
  await Promise.all([anna.ready, guest.ready]);
  await until("both", () => seen.here.count === 2 && seen.here.guests === 1, 10_000);
  assert.deepEqual(seen.here.members, [{ id: "anna", data: { name: "Anna & 😀" } }]);
  await assert.rejects(anna.update("x".repeat(1100)), { code: "invalid_argument" });
  await anna.update("new");
  await until("the new data", () => seen.here.members[0].data === "new", 10_000);
  assert.deepEqual((await watch(reader, topic)).here.members, [{ id: "anna", data: "new" }]);
  assert.deepEqual(await who(one, topic, { members: ["anna", "ben"] }), { topic, count: 2, guests: 1, members: [{ id: "anna", data: "new" }], more: false });
  anna.leave();
  guest.leave();
  await until("nobody", () => seen.here.count === 0, via === "ws" ? 5000 : 25_000);
  assert.deepEqual(seen.news, ["joined anna", "left anna"]);
}))));

test("a flood of updates ends with the newest", async (t) => {
  const one = client(t, "ws"), me = join(one, "flood", { member: "anna" });
  for (let n = 1; n <= 104; n++) await me.update(n);
  await until("the newest", async () => (await who(one, "flood")).members[0]?.data === 104, 10_000);
});

test("tabs and short polls have the whole list", async (t) => {
  const share = tabs("anna"), [first, second] = [client(t, "ws", 0, { share }), client(t, "ws", 0, { share })];
  const early = await watch(first, "tabs");
  await Promise.all([first, second].map((tab) => join(tab, "tabs", { member: "anna" }).ready));
  let polled;
  t.after(poll(cluster.edges[1], "$members.tabs", foldMembers((here) => (polled = here)), { every: 200, join: { member: "ben" } }));
  await until("both", () => early.here.count === 2 && polled?.count === 2, 10_000);
  const late = await watch(second, "tabs");
  assert.deepEqual([ids(late.here.members), ids(polled.members), late.news], ["anna ben", "anna ben", []]);
});

test("while each node is killed in turn, nobody is seen to leave or to come", async (t) => {
  const readers = await Promise.all(VIAS.map((via, n) => watch(client(t, via, n), "calm")));
  const people = VIAS.flatMap((via) => [0, 1, 2].map((n) => join(client(t, via, n), "calm", { member: `${via}${n}` })));
  await until("all nine", () => readers.every(({ here }) => here.count === 9));
  for (const { news } of readers) news.length = 0;
  for (const node of [1, 2, 3]) {
    const act = async (what) => assert.ok((await fetch(`${cluster.edges[node % 3]}/dev/nodes/${node}/${what}`, { method: "POST" })).ok);
    await act("kill");
    await Promise.all(people.map((one) => one.update(node)));
    await until(`all nine without n${node}`, () => readers.every(({ here }) => here.members.filter(({ data }) => data === node).length === 9));
    await act("start");
  }
  // When this one is gone, so is every grace that began before.
  await until("a whole list", () => readers.every(({ here }) => !here.settling));
  await until("a join", async () => (await fetch(`${cluster.edges[0]}/v1/poll?join=calm&member=last&stay=0`)).ok);
  await until("the end of the grace", () => readers.every(({ news }) => news.includes("left last")));
  for (const { news, here } of readers) assert.deepEqual([news, here.count], [["joined last", "left last"], 9]);
});
