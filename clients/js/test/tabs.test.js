// Clients that share a connection, on the fake node, with locks as browsers have them. Real tabs are in uses/.

import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { connect } from "../src/index.js";
import { join } from "../src/presence.js";
import { tabs } from "../src/tabs.js";
import { fakeServer } from "../src/testing.js";
import { jwt } from "./scripted.js";
import { eventually, session } from "./users.js";

let users = 0;
/** Tabs of one user, and a count of their open sockets. */
function browser(t, transports, server = fakeServer()) {
  const [user, open] = [(users += 1), new Set()];
  class Counted extends server.options.WebSocket {
    constructor(...how) {
      super(...how);
      open.add(this);
      this.addEventListener("close", () => open.delete(this));
    }
  }
  const start = (from = "earliest", topic = "news", token) => {
    const seen = [];
    const client = connect("http://fake", { ...server.options, WebSocket: Counted, share: tabs(user), transports, token });
    t.after(() => client.close());
    const subscription = client.subscribe(topic, ({ data }) => seen.push(data), { from, gap: ({ reason }) => seen.push(reason) });
    return { client, seen, subscription };
  };
  const tab = async (...how) => {
    const one = start(...how);
    await one.subscription.ready;
    return one;
  };
  return { server, start, tab, open };
}
async function until(what, ready) {
  for (const end = Date.now() + 10_000; !ready(); ) {
    if (Date.now() > end) assert.fail(`waited in vain for ${what}`);
    await new Promise((done) => setTimeout(done, 5));
  }
}

test("all share one socket and receive everything, whenever they came and wherever they begin", async (t) => {
  const { server, tab, open } = browser(t);
  for (const n of [1, 2, 3]) server.publish("news", n);
  const all = [await tab(), await tab("last:1"), await tab("latest"), ...(await Promise.all([tab(), tab("7-2"), tab("last:2")]))];
  for (const n of [4, 5]) server.publish("news", n);
  await until("all messages", () => all.every(({ seen }) => seen.at(-1) === 5));
  assert.deepEqual(all.map(({ seen }) => seen.join("")), ["12345", "345", "45", "12345", "345", "2345"]);
  assert.equal(open.size, 1);
});

for (const via of ["sse", "poll"]) {
  test(`the same over ${via}`, async (t) => {
    const { server, tab } = browser(t, [via]);
    for (const n of [1, 2, 3]) server.publish("news", n);
    const all = [await tab(), await tab("last:1"), await tab("latest", "other")];
    for (const { client } of all) assert.equal(client.status.via, via);
    await all[1].client.publish("news", 4);
    await until("all messages", () => all.slice(0, 2).every(({ seen }) => seen.at(-1) === 4));
    assert.deepEqual(all.map(({ seen }) => seen.join("")), ["1234", "34", ""]);
  });
}

test("each can publish, and a refusal reaches the one who asked", async (t) => {
  const { server, tab } = browser(t);
  const [one, two] = [await tab(), await tab()];
  const acks = await Promise.all([one, two, one].map(({ client }, n) => client.publish("news", n)));
  assert.deepEqual(acks.map(({ position }) => position).sort(), ["7-1", "7-2", "7-3"]);
  server.refuse("forbidden");
  await assert.rejects(two.client.publish("news", 9), { code: "forbidden" });
  server.publish("news", 3);
  await until("all messages", () => [one, two].every(({ seen }) => seen.length === 4));
  t.mock.method(console, "error", () => {});
  server.refuse("forbidden", { of: "subscribe", topic: "secret" });
  await assert.rejects(tab("latest", "secret"), { code: "forbidden" });
});

test("when the tab with the socket closes, or the socket breaks, the others go on without a loss", async (t) => {
  const { server, tab, open } = browser(t);
  const all = [await tab(), await tab(), await tab()];
  server.publish("news", 1);
  await until("the first message", () => all.every(({ seen }) => seen.length === 1));
  server.cut();
  server.publish("news", 2);
  await until("the second message", () => all.every(({ seen }) => seen.length === 2));
  await all[0].client.close();
  server.publish("news", 3);
  await until("the third message", () => all.slice(1).every(({ seen }) => seen.length === 3));
  assert.deepEqual(all.map(({ seen }) => seen.join("")), ["12", "123", "123"]);
  await until("one socket", () => open.size === 1);
});

test("a topic that nobody wants any more is left", async (t) => {
  const { server, tab, open } = browser(t);
  const said = t.mock.method(server.options.WebSocket.prototype, "send");
  const types = () => said.mock.calls.map(({ arguments: [text] }) => JSON.parse(text).type);
  const [one, two] = [await tab(), await tab()];
  one.subscription.close();
  server.publish("news", 1);
  await until("the message", () => two.seen.length === 1);
  assert.deepEqual(types(), ["hello", "subscribe"]);
  two.subscription.close();
  await until("the unsubscribe", () => types().includes("unsubscribe"));
  assert.equal(open.size, 1);
  assert.deepEqual(one.seen, []);
});

test("a topic that is left and wanted again before a slow node answers misses nothing", async (t) => {
  const { server, tab, start } = browser(t);
  for (const n of [1, 2]) server.publish("news", n);
  await tab("latest", "other");
  const said = t.mock.method(server.options.WebSocket.prototype, "send");
  server.hold();
  const first = start();
  await until("the subscribe", () => said.mock.callCount() === 1);
  first.subscription.close();
  await until("the unsubscribe", () => said.mock.callCount() === 2);
  const second = start();
  await until("the next subscribe", () => said.mock.callCount() === 3);
  server.release();
  await until("both messages", () => second.seen.length === 2);
  assert.deepEqual([first.seen, second.seen], [[], [1, 2]]);
});

/** Tabs with tokens, which all pass the same name to `tabs`. */
function signedIn(t, server, name, options) {
  const tab = session(t, server, { share: tabs(name), ...options });
  tab.seen = [];
  tab.listen = (topic, from) => tab.client.subscribe(topic, ({ data }) => tab.seen.push(data), { from }).ready;
  return tab;
}

test("clients of different clusters do not share a connection", async (t) => {
  const servers = [fakeServer(), fakeServer()];
  const all = servers.map((server, index) => signedIn(t, server, "clusters", { user: "anna", rooms: ["chat"], url: `http://cluster${index}` }));
  for (const tab of all) await tab.listen("chat");
  for (const [index, { client }] of all.entries()) await client.publish("chat", index);
  assert.deepEqual(servers.map((server) => server.messages("chat").map(({ data }) => data)), [[0], [1]]);
});

for (const via of ["ws", "sse", "poll"]) {
  test(`${via}: after a logout and a login a tab does not use the previous user's connection`, async (t) => {
    t.mock.method(console, "error", () => {});
    const server = fakeServer({ auth: { anonymous: { subscribe: ["news"] } } });
    const [one, two] = [1, 2].map(() => signedIn(t, server, `switch ${via}`, { user: "anna", rooms: ["chat"], transports: [via] }));
    for (const tab of [one, two]) await tab.listen("news");
    await two.change({ user: "" });
    await assert.rejects(two.listen("chat"), { code: "unauthenticated" });
    await two.change({ user: "ben" });
    for (const { client } of [one, two]) await client.publish("chat", "hi");
    assert.deepEqual(server.messages("chat").map(({ by }) => by), ["anna", "ben"]);
  });

  test(`${via}: the token of one tab does not take a topic from another`, async (t) => {
    const server = fakeServer({ auth: {} });
    const [one, two] = [1, 2].map(() => signedIn(t, server, `rights ${via}`, { user: "anna", rooms: ["a"], transports: [via] }));
    await one.listen("a");
    await two.listen("news");
    await two.change({});
    two.rooms = ["b"];
    await two.listen("b");
    for (const topic of ["a", "b", "news"]) server.publish(topic, topic);
    await eventually(() => [one.seen, two.seen.sort()], [["a"], ["b", "news"]]);
    assert.equal(one.calls, 1);
  });
}

test("the topics of several tabs may exceed the limit of one connection", async (t) => {
  const { tab } = browser(t);
  for (const name of ["a", "b"]) {
    const { client } = await tab();
    await Promise.all(Array.from({ length: 60 }, (_, n) => client.subscribe(`${name}.${n}`, () => {}).ready));
  }
});

test("a tab that begins at `latest` gets nothing of another tab's backlog", async (t) => {
  const { server, tab } = browser(t);
  for (const n of [1, 2, 3]) server.publish("news", n);
  server.hold("items");
  const [one, two] = [await tab("earliest"), await tab("latest")];
  server.release();
  server.publish("news", 4);
  await eventually(() => [one.seen, two.seen], [[1, 2, 3, 4], [4]]);
});

test("a tab with no older messages to read does not wait for new ones", async (t) => {
  const { server, tab } = browser(t);
  const requests = t.mock.method(server.options, "fetch");
  await tab("earliest");
  await tab("last:5");
  assert.deepEqual(requests.mock.calls.map(({ arguments: [url] }) => new URL(url).searchParams.has("wait")), [false]);
});

test("the user must be named", () => {
  assert.throws(() => tabs(undefined), /needs the id of the user/);
});

test("a second tab begins on a topic without messages, whose head in a poll may have a lower epoch", async (t) => {
  const { server, start, tab } = browser(t);
  const { fetch } = server.options;
  const notReady = () => Response.json({ code: "not_ready", advice: "reroute" }, { status: 503 });
  server.options.fetch = async (url, init) => (String(url).includes("min_position=7-0") ? notReady() : fetch(url, init));
  await tab();
  const { subscription, seen } = start("last:5");
  await until("the second tab", () => subscription.start);
  server.publish("news", 1);
  await until("the message", () => seen.length === 1);
});

test("a tab that was there before the leader keeps the connection from closing as unused", async (t) => {
  const { tab, open } = browser(t), timers = t.mock.method(globalThis, "setTimeout");
  await tab();
  const closes = t.mock.method([...open][0], "close");
  const lingering = timers.mock.calls.map((call) => call.arguments).filter(([, delay]) => delay === 5000);
  assert.notEqual(lingering.length, 0);
  for (const [expire] of lingering) expire();
  assert.equal(closes.mock.callCount(), 0);
});

test("tabs of two tenants do not share a socket, but two tokens of one login do", async (t) => {
  const { tab, open } = browser(t);
  const tabOf = (claims) => tab("latest", "news", jwt({ sub: "anna", ...claims }));
  await tabOf({ org: "acme", roles: ["a", "b"], jti: "1", iat: 1 });
  await tabOf({ roles: ["b", "a"], org: "acme", jti: "2", iat: 2 });
  assert.equal(open.size, 1);
  await tabOf({ org: "birch", roles: ["a", "b"] });
  assert.equal(open.size, 2);
});

test("a later tab learns the nodes' time and the rule `slow`", async (t) => {
  const server = fakeServer({ rules: { news: { slow: "conflate", slow_lag: 2 } } }), hour = 36e5;
  class Ahead extends server.options.WebSocket {
    set onmessage(handle) {
      this.addEventListener("message", ({ data }) => handle?.({ data: JSON.stringify({ ...JSON.parse(data), time: new Date(Date.now() + hour) }) }));
    }
  }
  const { tab } = browser(t, ["ws"], { options: { ...server.options, WebSocket: Ahead } });
  await tab("latest");
  const { client } = await tab("latest"), seen = [];
  assert.equal(Math.round((client.now() - Date.now()) / hour), 1);
  const slow = client.subscribe("news", () => until("the burst", () => slow.head === "7-6").then(() => sleep(0)), { gap: ({ reason }) => seen.push(reason) });
  await slow.ready;
  for (let n = 1; n <= 6; n++) server.publish("news", n);
  await eventually(() => seen, ["conflated"]);
});

test("a member's data returns to that of the other tabs when one leaves or closes", async (t) => {
  const { server, tab } = browser(t), all = [await tab(), await tab(), await tab()], joined = [];
  for (const [data, { client }] of all.entries()) await (joined[data] = join(client, "room", { member: "anna", data })).ready;
  const data = () => server.members("room").members[0].data;
  await joined[0].update("typing");
  joined[0].leave();
  await eventually(data, 2);
  await all[2].client.close();
  await eventually(data, 1);
});
