// Wildcard subscriptions on the fake node. Real nodes are in uses/patterns.test.js.

import assert from "node:assert/strict";
import { test } from "node:test";
import { feed } from "../src/feed.js";
import { poll } from "../src/poll.js";
import { tabs } from "../src/tabs.js";
import { fakeServer } from "../src/testing.js";
import { scripted, settle } from "./scripted.js";
import { eventually, session } from "./users.js";

const range = (count) => Array.from({ length: count }, (_, n) => n);

async function follow({ client }, pattern = "orders.>", options = {}) {
  const seen = [];
  const subscription = client.subscribe(pattern, ({ data }) => seen.push(data), { gap: ({ reason }) => seen.push(reason), ...options });
  await subscription.ready;
  return Object.assign(subscription, { seen });
}

/** A node, and a user whose open connections are counted in `wires`. */
function setup(t, via, share = (open) => open, server = fakeServer({ auth: { anonymous: { subscribe: ["public.>"] } } }), wires = new Set()) {
  t.mock.method(console, "error", () => {});
  const counted = (open) => (to) => {
    const wire = open(to);
    wires.add(wire);
    return { ...wire, close: () => (wires.delete(wire), wire.close()) };
  };
  const app = session(t, server, { user: "anna", rooms: ["orders.>", "public.>"], transports: [via], share: (open) => share(counted(open)) });
  return { server, app, wires };
}

for (const via of ["ws", "sse", "poll"]) {
  test(`${via}: a replay reports trimmed messages unless it starts at earliest`, async (t) => {
    const { server, app } = setup(t, via, undefined, fakeServer({ rules: { "orders.>": { retain_count: 1 } } }));
    for (const n of range(3)) server.publish(`orders.${n % 2}`, n);
    const all = await Promise.all(["earliest", "first", new Date("2999-01-01")].map((from) => follow(app, "orders.>", { from })));
    server.publish("orders.3", 3);
    await eventually(() => all.map(({ seen }) => seen), [[1, 2, 3], ["trimmed", 1, 2, 3], [3]]);
  });

  test(`${via}: a slow listener leaves the shared stream, and neither misses anything`, async (t) => {
    const { server, app, wires } = setup(t, via);
    const slow = app.client.items("orders.>"), fast = await follow(app), got = [];
    assert.equal(wires.size, 1);
    for (const n of range(2000)) {
      server.publish(`orders.${n}`, n);
      if (n % 200 === 0) await eventually(() => fast.seen.at(-1), n);
    }
    for await (const { data } of slow) if (got.push(data) === 2000) break;
    await eventually(() => [got, fast.seen, wires.size], [range(2000), range(2000), 1]);
    assert.doesNotMatch(fast.cursor, / /);
  });

  test(`${via}: a logout ends a private pattern, and a public one continues`, async (t) => {
    const { server, app } = setup(t, via), [orders, news] = [await follow(app), await follow(app, "public.*")];
    let code;
    orders.done.catch((error) => (code = error.code));
    await app.change({ user: "" });
    assert.equal(code, "unauthenticated");
    for (const topic of ["orders.1", "public.1"]) server.publish(topic, topic);
    await eventually(() => [orders.seen, news.seen], [[], ["public.1"]]);
  });

  test(`${via}: a feed drops deleted messages, and resumes when its pattern is granted again`, async (t) => {
    const { server, app } = setup(t, via), list = feed(app.client, "orders.*", { maxRows: 2 });
    const shown = () => [list.get().state, ...list.get().rows.map(({ data }) => data)];
    t.after(list.subscribe(() => {}));
    await eventually(shown, ["live"]);
    for (const n of range(3)) server.publish(`orders.${n}`, n);
    await eventually(shown, ["live", 1, 2]);
    server.deleteMessage("orders.2", "7-1", { announce: true });
    await eventually(shown, ["live", 1]);
    await app.change({ rooms: [] });
    await eventually(shown, ["refused", 1]);
    server.publish("orders.3", 3);
    await app.change({ rooms: ["orders.>"] });
    await eventually(shown, ["live", 1, 3]);
    await app.change({ user: "" });
    await eventually(shown, ["refused"]);
  });

  test(`${via}: tabs share a pattern unless their cursor is too old`, async (t) => {
    const { server, app, wires } = setup(t, via), tab = (from) => follow(setup(t, via, tabs(via), server, wires).app, "orders.>", { from });
    const old = await follow(app);
    old.close();
    server.publish("orders.a", 1);
    const first = await tab(), recent = first.cursor;
    server.publish("orders.b", 2);
    await eventually(() => first.seen, [2]);
    const all = [first, await tab(recent), await tab()];
    assert.equal(wires.size, 1);
    all.push(await tab(old.cursor));
    server.publish("orders.a", 3);
    server.cut();
    server.publish("orders.c", 4);
    await eventually(() => all.map(({ seen }) => seen.join("")), ["234", "234", "34", "1234"]);
  });
}

test("a pattern and a topic are kept under one name, and a cursor that the node refuses becomes a gap", async (t) => {
  const { server, app } = setup(t, "ws"), stored = new Map();
  const options = { keep: "page", store: { getItem: (key) => stored.get(key), setItem: (key, value) => stored.set(key, value) } };
  for (const name of ["news", "orders.>"]) (await follow(app, name, options)).close();
  for (const topic of ["news", "orders.1"]) server.publish(topic, topic);
  const [news, orders] = [await follow(app, "news", options), await follow(app, "orders.>", options)];
  await eventually(() => [news.seen, orders.seen], [["news"], ["orders.1"]]);
  orders.close();

  const other = setup(t, "ws"), reset = await follow(other.app, "orders.>", options);
  await assert.rejects(follow(other.app, "orders.>", { from: orders.cursor }), { code: "bad_cursor" });
  await assert.rejects(follow(other.app, "orders.>", { from: "last:5" }), { code: "invalid_argument", field: "from" });
  other.server.publish("orders.1", "new");
  await eventually(() => reset.seen, ["bad_cursor", "new"]);
});

test("short polls follow a pattern", async (t) => {
  const server = fakeServer(), seen = [], fetch = t.mock.fn(server.options.fetch);
  t.after(poll("http://fake", "orders.>", ({ data }) => seen.push(data), { every: 5, fetch }));
  await eventually(() => fetch.mock.callCount() > 1, true);
  for (const topic of ["orders.1", "news", "orders.2"]) server.publish(topic, topic);
  await eventually(() => seen, ["orders.1", "orders.2"]);
});

test("short polls of a pattern continue after an older node has refused one", async (t) => {
  const server = fakeServer(), seen = [], fetch = t.mock.fn(server.options.fetch), warn = t.mock.method(console, "warn", () => {});
  fetch.mock.mockImplementationOnce(async () => {
    server.publish("orders.1", "paid");
    return Response.json({ code: "invalid_argument", advice: "give_up", field: "pattern" }, { status: 400 });
  }, 1);
  t.after(poll("http://fake", "orders.>", ({ data }) => seen.push(data), { every: 5, fetch }));
  await eventually(() => seen, ["paid"]);
  assert.match(warn.mock.calls[0].arguments[0], /too old/);
});

test("an older node is skipped, a heartbeat moves the cursor, and a gap may name only the pattern", async (t) => {
  const token = t.mock.fn(() => "t"), { client, sockets } = scripted({ urls: ["http://old", "http://new"], token }), gaps = [];
  t.after(() => client.close());
  const orders = client.subscribe("orders.>", () => {}, { gap: (gap) => gaps.push(gap) });
  await settle();
  assert.deepEqual(token.mock.calls[0].arguments[1], { topics: [], patterns: ["orders.>"] });
  sockets[0].open();
  await sockets[0].refuse("subscribe", { code: "invalid_argument", advice: "give_up", field: "topic" });
  assert.deepEqual([client.status.why.code, sockets[1].url], ["unsupported", "ws://new/v1/ws"]);
  sockets[1].open();
  await sockets[1].say({ ...sockets[1].take("subscribe")[0], type: "subscribed", answer: "latest", cursor: "C1" });
  await sockets[1].say({ type: "items", items: [{ type: "gap", pattern: "orders.>", reason: "trimmed", missed: null }], cursor: "C2" });
  await sockets[1].say({ type: "heartbeat", cursor: "C3" });
  assert.deepEqual([gaps.map(({ topic, cursor }) => [topic, cursor]), orders.cursor], [[["orders.>", "C2"]], "C3"]);
});
