// Joins and lists on the fake node: on each transport, through tabs, and by short polls.

import assert from "node:assert/strict";
import { test } from "node:test";
import { until as wait } from "../../../tests/launcher/process.js";
import { connect } from "../src/index.js";
import { poll } from "../src/poll.js";
import { foldMembers, join, members, who } from "../src/presence.js";
import { tabs } from "../src/tabs.js";
import { fakeServer } from "../src/testing.js";
import { grant } from "../src/token.js";

const until = (what, ready) => wait(what, ready, 10_000);
const ids = (some) => some.map(({ id }) => id).join(" ");

/** A node, and a function that makes clients of it. */
function room(t, options) {
  const server = fakeServer();
  t.mock.method(console, "error", () => {});
  const client = (more) => {
    const made = connect("http://fake", { ...server.options, ...options, ...more });
    t.after(() => made.close());
    return made;
  };
  /** Who is left once no grace holds anybody. */
  const connected = (topic = "chat") => (server.expire(), ids(server.members(topic).members));
  return { server, client, connected };
}

/** Follows `chat`, and keeps the newest list and all that was announced. */
async function watch(client) {
  const seen = { news: [] };
  await members(client, "chat", (here) => {
    seen.here = here;
    for (const kind of ["joined", "updated", "left"]) if (here[kind].length) seen.news.push(`${kind} ${ids(here[kind])}`);
  }).ready;
  return seen;
}

for (const via of ["ws", "sse", "poll"]) {
  const options = { transports: [via] };

  test(`over ${via} a member comes, changes, is cut without a trace, and leaves`, async (t) => {
    const { server, client, connected } = room(t, options);
    server.join("chat", { member: "ben" });
    const seen = await watch(client());
    const me = join(client(), "chat", { member: "anna", data: { name: "Anna" } });
    await me.ready;
    await me.update({ name: "Anna K." });
    await until("the new name", () => seen.here.members[1]?.data.name === "Anna K.");
    server.cut();
    await me.update({ name: "Anna K.", back: true });
    await until("that she is back", () => seen.here.members[1].data.back);
    me.leave();
    await until("that she is gone", () => connected() === "ben" && seen.here.count === 1);
    assert.deepEqual(seen.news, ["joined anna", "updated anna", "updated anna", "left anna"]);
  });

  test(`over ${via} each topic has its own member and data, a guest is counted, and a refusal ends only its join`, async (t) => {
    const { server, client, connected } = room(t, options), one = client();
    const good = [join(one, "a", { member: "anna", data: 1 }), join(one, "b", { member: "ben", data: 2 }), join(one, "c"), join(one, "d", { member: "anna", data: 1 })];
    const bad = join(one, "no*topic", { member: "anna", data: 1 });
    await assert.rejects(bad.ready, { code: "invalid_topic", topic: "no*topic" });
    await Promise.all(good.map(({ ready }) => ready));
    await assert.rejects(good[0].update("x".repeat(2000)), { code: "invalid_argument", field: "data" });
    await server.settled();
    assert.deepEqual(["a", "b", "c", "d"].map(connected), ["anna", "ben", "", "anna"]);
    assert.deepEqual(["a", "b"].map((topic) => server.members(topic).members[0].data), [1, 2]);
    assert.deepEqual(server.members("c"), { count: 1, guests: 1, members: [] });
    await good[0].update(3);
    assert.equal(server.members("a").members[0].data, 3);
  });

  test(`over ${via} tabs are one member, who leaves with the last, and each has the whole list`, async (t) => {
    const { server, client, connected } = room(t, { ...options, share: tabs(`all ${via}`) });
    const [first, second] = [client(), client()];
    const early = await watch(first);
    server.join("chat", { member: "ben" });
    const mine = [first, second].map((tab) => join(tab, "chat", { member: "anna" }));
    await Promise.all(mine.map(({ ready }) => ready));
    const late = await watch(second);
    assert.deepEqual([ids(late.here.members), late.news], ["ben anna", []]);
    await assert.rejects(join(client(), "chat", { member: "cem" }).ready, { code: "invalid_argument", field: "member" });
    mine[0].leave();
    await mine[1].update("still here");
    assert.equal(connected(), "anna ben");
    mine[1].leave();
    await until("that she is gone", () => connected() === "ben" && early.here.count === 1);
    assert.deepEqual(early.news, ["joined ben", "joined anna", "updated anna", "left anna"]);
  });
}

test("a tab that goes without a word may be loading again, so its member stays for 15 s", async (t) => {
  const { server, client, connected } = room(t);
  const shared = tabs("reload");
  await watch(client({ share: shared }));
  let wire;
  const tab = client({ share: (open) => (to) => (wire = shared(open)(to)) });
  await join(tab, "chat", { member: "anna" }).ready;
  const timers = t.mock.method(globalThis, "setTimeout");
  wire.close();
  wire.send = () => {};
  const { arguments: [over] } = await until("the grace", () => timers.mock.calls.find(({ arguments: [, after] }) => after === 15_000));
  await server.settled();
  assert.equal(connected(), "anna");
  over();
  await server.settled();
  assert.equal(connected(), "");
});

test("joins of one topic share a member, and closing the client leaves at once", async (t) => {
  const { server, client } = room(t), one = client();
  const [first, second] = [join(one, "chat", { member: "anna", data: 1 }), join(one, "chat", { member: "anna" })];
  await assert.rejects(join(one, "chat", { member: "ben" }).ready, { code: "invalid_argument", field: "member" });
  await second.ready;
  first.leave();
  await server.settled();
  assert.deepEqual(server.members("chat").members, [{ id: "anna", data: 1 }]);
  await one.close();
  await second.done;
  await server.settled();
  assert.equal(server.members("chat").count, 0);
  await assert.rejects(join(one, "chat").ready, { code: "closed" });
});

test("a second list of the same client, and one that was away too long, are whole", async (t) => {
  const { server, client } = room(t), one = client();
  const ben = server.join("chat", { member: "ben" });
  const first = await watch(one);
  const cem = server.join("chat", { member: "cem" });
  await server.settled();
  const second = await watch(one);
  assert.deepEqual([ids(second.here.members), second.news], ["ben cem", []]);
  server.stop();
  cem.leave();
  server.join("chat", { member: "dora" });
  for (let n = 1; n <= 16; n++) ben.update(n);
  server.start();
  await until("the list after the gap", () => first.here.members[0].data === 16);
  assert.deepEqual(first.news, ["joined cem", "joined dora", "updated ben", "left cem"]);
});

test("the token says who it is, and a question is answered in pages or for some ids", async (t) => {
  const { server, client } = room(t);
  const anna = client({ token: await grant("s".repeat(32), "anna", { presence: ["chat"], member_data: { name: "Anna" } }) });
  await join(anna, "chat").ready;
  for (const member of ["ben", "cem"]) server.join("chat", { member });
  assert.deepEqual(await who(anna, "chat", { limit: 2 }), { topic: "chat", count: 3, guests: 0, members: [{ id: "anna" }, { id: "ben" }], more: true });
  assert.equal(ids((await who(anna, "chat", { after: "ben" })).members), "cem");
  assert.equal(ids((await who(anna, "chat", { members: ["cem", "dora"] })).members), "cem");
  assert.deepEqual(await who(anna, "chat", { members: [] }), { topic: "chat", count: 3, guests: 0, members: [], more: false });
  server.refuse("forbidden", { of: "join" });
  await assert.rejects(join(anna, "secret").done, { code: "forbidden", topic: "secret" });
});

test("short polls join and follow", async (t) => {
  const server = fakeServer(), urls = [];
  let here;
  const fetch = (url, init) => (urls.push(new URL(url)), server.options.fetch(url, init));
  t.after(poll("http://fake", "$members.chat", foldMembers((now) => (here = now)), { every: 5, fetch, join: { member: "anna", data: { name: "Anna" } } }));
  await until("the list", () => here?.count === 1);
  server.join("chat", { member: "ben" });
  await until("Ben", () => here.count === 2);
  assert.deepEqual([here.members[0], ids(here.joined)], [{ id: "anna", data: { name: "Anna" } }, "ben"]);
  assert.ok(urls.every(({ searchParams }) => searchParams.get("join") === "chat" && searchParams.get("stay") === "71"));
  assert.throws(() => poll("http://fake", "chat", () => {}, { every: 300_000, join: { member: "anna" } }), RangeError);
});
