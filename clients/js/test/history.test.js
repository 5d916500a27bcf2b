// Paging backwards, and what feeds and folds make of deleted messages, with the real client on the fake node.

import assert from "node:assert/strict";
import { test } from "node:test";
import { feed } from "../src/feed.js";
import { connect } from "../src/index.js";
import { foldStore } from "../src/stores.js";
import { fakeServer } from "../src/testing.js";
import { grant } from "../src/token.js";
import { eventually, session } from "./users.js";

const SECRET = "0123456789abcdef0123456789abcdef";
const range = (first, last) => Array.from({ length: last - first + 1 }, (_, n) => first + n);

/** A node whose topic `chat` has the numbers from 1, and a client of it. `intercept` can replace the response to a request. */
function setUp(t, count, { intercept = (_, response) => response, ...options } = {}) {
  const server = fakeServer(options);
  for (const n of range(1, count)) server.publish("chat", n);
  const fetch = async (url, init) => intercept(new URL(url).pathname, await server.options.fetch(url, init));
  const client = connect("http://fake", { ...server.options, fetch });
  t.after(() => client.close());
  const remove = (offsets, announce) => offsets.forEach((n) => server.deleteMessage("chat", `7-${n}`, { announce }));
  return { server, client, remove };
}

function show(client, options) {
  const list = feed(client, "chat", options);
  list.subscribe(() => {});
  return { list, rows: () => list.get().rows.map((row) => row.data ?? row.reason) };
}

function fold(client) {
  const results = [], add = { current: (text, item) => `${text}${item.data ?? "[gap]"}` };
  const store = foldStore(client, "chat", "first", add, "");
  store.subscribe(() => results.push(store.get()));
  return { store, results };
}

test("history pages backwards, also through pages whose messages are all deleted", async (t) => {
  const { client, remove } = setUp(t, 7);
  remove([3, 4, 5]);
  const pages = [];
  for (let page = { more: true }; page.more; pages.push(page.items.map(({ data }) => data))) {
    page = await client.history("chat", { limit: 2, before: page.before });
  }
  assert.deepEqual(pages, [[7, 6], [], [2], [1]]);
});

test("a subscription that starts at a time reconnects from its position", async (t) => {
  const { server, client } = setUp(t, 2);
  const sent = t.mock.method(server.options.WebSocket.prototype, "send");
  client.subscribe("chat", () => {}, { from: new Date("2001-03-01T12:00:00+02:00") });
  await server.settled();
  server.cut();
  await server.settled();
  const starts = sent.mock.calls.flatMap(({ arguments: [text] }) => JSON.parse(text).from ?? []);
  assert.deepEqual(starts, ["time:2001-03-01T10:00:00.000Z", "7-2"]);
});

test("a node without the new routes is reported as too old, and a feed scrolls back with polls", async (t) => {
  const old = () => Response.json({ code: "no_route", advice: "give_up" }, { status: 404 });
  const { client } = setUp(t, 5, { intercept: (path, response) => (/history|messages/.test(path) ? old() : response) });
  await assert.rejects(client.history("chat"), { code: "unsupported", topic: "chat" });
  await assert.rejects(client.deleteMessage("chat", "7-9"), { code: "unsupported" });
  const { list, rows } = show(client, { last: 2 });
  await eventually(rows, [4, 5]);
  await list.get().older();
  assert.deepEqual([rows(), list.get().more], [[2, 3, 4, 5], true]);
});

test("a page from a proxy does not count as a deletion", async (t) => {
  const { client } = setUp(t, 1, { intercept: () => Response.json({ hello: "sign in" }) });
  await assert.rejects(client.deleteMessage("chat", "7-1"), { code: "bad_response" });
  await assert.rejects(client.deleteTopic("chat"), { code: "bad_response" });
});

test("a deletion is retried, needs its right, and announces once", async (t) => {
  const { server, client: anonymous } = setUp(t, 2, { auth: {} });
  await assert.rejects(anonymous.deleteMessage("chat", "7-1"), { code: "unauthenticated" });
  const client = connect("http://fake", { ...server.options, token: await grant(SECRET, "mod", { delete: ["chat"] }) });
  t.after(() => client.close());
  server.refuse("outcome_unknown", { of: "delete" });
  for (let times = 0; times < 2; times++) await client.deleteMessage("chat", "7-1", { announce: true });
  assert.deepEqual(server.messages("chat").map(({ data }) => data), [2, { position: "7-1" }]);
  assert.deepEqual([await client.deleteTopic("chat"), await client.deleteTopic("chat")], [true, false]);
});

test("a deletion that waits for a retry is not sent after a logout", async (t) => {
  const server = fakeServer();
  server.publish("chat", 1);
  let attempts = 0;
  const fetch = async () => {
    attempts += 1;
    await app.change({ user: "" });
    return Response.json({ code: "no_quorum", advice: "retry_later" }, { status: 503 });
  };
  const app = session(t, server, { user: "anna", rooms: [], fetch });
  await assert.rejects(app.client.deleteMessage("chat", "7-1"), { code: "signed_out" });
  assert.equal(attempts, 1);
});

test("a feed removes an announced message, shows neither the event nor a gap, and counts neither as unread", async (t) => {
  const { client, remove } = setUp(t, 4);
  const open = show(client);
  await eventually(open.rows, [1, 2, 3, 4]);
  remove([4], true);
  await eventually(open.rows, [1, 2, 3]);
  const late = show(client);
  await eventually(() => late.list.get().state, "live");
  for (const { list, rows } of [open, late]) {
    const { unread, latest, head, more } = list.get();
    assert.deepEqual([rows(), unread("7-1"), unread(), latest, head, more], [[1, 2, 3], 2, 3, 3, "7-5", false]);
  }
});

test("an older page that was read before a deletion does not bring the message back", async (t) => {
  const { client, remove } = setUp(t, 4, {
    async intercept(path, response) {
      if (path !== "/v1/history") return response;
      remove([2], true);
      await eventually(() => list.get().head, "7-5");
      return response;
    },
  });
  const { list, rows } = show(client, { last: 2 });
  await eventually(rows, [3, 4]);
  await list.get().older();
  assert.deepEqual([rows(), list.get().more], [[1, 3, 4], false]);
});

test("an ack that arrives after the deletion does not bring an own message back", async (t) => {
  const { server, client, remove } = setUp(t, 1);
  const { list, rows } = show(client);
  await eventually(rows, [1]);
  server.hold();
  list.get().send("oops");
  await eventually(() => server.messages("chat").length, 2);
  remove([2], true);
  server.release();
  await server.settled();
  assert.deepEqual(rows(), [1]);
});

test("a feed whose latest messages were all spam fills itself with older ones", async (t) => {
  const { client, remove } = setUp(t, 300);
  const open = show(client, { last: 5 });
  await eventually(open.rows, range(296, 300));
  remove(range(13, 300), true);
  await eventually(open.rows, range(8, 12));
  const { list, rows } = show(client, { last: 5 });
  await eventually(rows, range(8, 12));
  await list.get().older();
  await list.get().older();
  assert.deepEqual([rows(), list.get().more], [range(1, 12), false]);
});

test("a feed that begins with a rendered page leaves out its deleted messages", async (t) => {
  const { client, remove } = setUp(t, 3);
  remove([1], true);
  const { rows } = feed(client, "chat", { initial: await client.page("chat") }).get();
  assert.deepEqual(rows.map(({ data }) => data), [2, 3]);
});

test("a fold drops an announced message without showing a partial result", async (t) => {
  const { server, client, remove } = setUp(t, 5);
  remove([1]);
  const { store, results } = fold(client);
  await eventually(store.get, "2345");
  results.length = 0;
  remove([3, 4], true);
  await eventually(store.get, "25");
  server.publish("chat", 6);
  await eventually(store.get, "256");
  assert.deepEqual(results.filter((result) => !["2345", "25", "256"].includes(result)), []);
});

test("a fold is not repeated for the deletion of a message that it never had", async (t) => {
  const { server, client, remove } = setUp(t, 4);
  remove([1, 3], true);
  server.trim("chat", "7-1");
  const subscribe = t.mock.method(client, "subscribe");
  const { store } = fold(client);
  await server.settled();
  assert.deepEqual([store.get(), subscribe.mock.callCount()], ["[gap]24", 1]);
});

test("a run of deleted messages makes `from` load the data once more, not once for each", async (t) => {
  const { server, client, remove } = setUp(t, 5);
  remove([2, 3, 4]);
  const loaded = ["7-1", "7-4"], seen = [];
  client.subscribe("chat", ({ data }) => seen.push(data), { from: async () => loaded.shift(), gap: ({ reason }) => seen.push(reason) });
  await server.settled();
  assert.deepEqual([seen, loaded], [["deleted", 5], []]);
});

test("a fold reads a topic once, however many announced deletions it has", (t) => {
  const { client } = setUp(t, 0);
  const subscribe = t.mock.method(client, "subscribe");
  const { store } = fold(client), take = subscribe.mock.calls[0].arguments[1];
  take({ type: "message", position: "7-1", data: 1 });
  for (const n of range(2, 6000)) take({ type: "gap", reason: "deleted", from: `7-${n - 1}`, to: `7-${n}` });
  take({ type: "message", position: "7-6001", event: "$deleted", data: { position: "7-2" } });
  assert.deepEqual([store.get(), subscribe.mock.callCount()], ["1", 1]);
});
