// Lists for a screen, with the real client on the fake node.

import assert from "node:assert/strict";
import { test } from "node:test";
import { feed } from "../src/feed.js";
import { connect } from "../src/index.js";
import { fakeServer } from "../src/testing.js";
import { Log } from "../src/testing/log.js";

/** A client, a list that somebody listens to, and all its views. */
async function open(t, { server = fakeServer(), topic = "chat.7", ...options } = {}) {
  const client = connect("http://fake", server.options);
  const list = feed(client, topic, options);
  const views = [];
  const leave = list.subscribe((view) => views.push(view));
  t.after(() => client.close());
  await server.settled();
  return { server, client, list, views, leave, rows: () => list.get().rows.map((row) => `${row.data ?? row.reason}${row.state === "sent" ? "" : ` ${row.state ?? "gap"}`}`) };
}
const fill = (server, count, topic = "chat.7") => {
  for (let n = 1; n <= count; n += 1) server.publish(topic, n);
};
const until = (list, ready) => new Promise((done) => {
  const leave = list.subscribe((view) => ready(view) && (done(), queueMicrotask(() => leave())));
});

test("it begins with the last messages, in one view, and adds older ones on request", async (t) => {
  const server = fakeServer();
  fill(server, 120);
  const { list, views, rows } = await open(t, { server });
  assert.deepEqual([views.length <= 3, list.get().state, rows().length, rows()[0], list.get().more, list.get().head], [true, "live", 50, "71", true, "7-120"]);
  const before = list.get();
  await Promise.all([before.older(), before.older()]);
  assert.deepEqual([rows().length, rows()[0], list.get().more], [100, "21", true]);
  await list.get().older();
  assert.deepEqual([rows().length, rows()[0], list.get().more], [120, "1", false]);
  assert.notEqual(list.get(), before);
  const same = list.get();
  await same.older();
  assert.equal(new Set(list.get().rows.map(({ id }) => id)).size, 120);
});

test("a message shows at once, and keeps its row whether the ack or the message comes first", async (t) => {
  for (const late of ["acks", "items"]) {
    const { server, list, rows } = await open(t);
    server.hold(late);
    list.get().send("hi");
    assert.deepEqual(rows(), ["hi sending"]);
    const [{ id }] = list.get().rows;
    await server.settled();
    assert.deepEqual(rows(), ["hi"], `${late} held back`);
    server.publish("chat.7", "ho");
    server.release();
    await server.settled();
    assert.deepEqual(rows(), ["hi", "ho"]);
    assert.deepEqual(list.get().rows.map((row) => row.id), [id, "7-2"]);
    assert.equal(list.get().latest, "ho");
  }
});

test("a failure is a state of the row: it can be sent again or discarded", async (t) => {
  const { server, list, rows } = await open(t);
  server.refuse("forbidden");
  list.get().send("hi");
  const { id } = list.get().rows[0];
  await server.settled();
  server.publish("chat.7", "ho");
  await server.settled();
  assert.deepEqual([rows(), list.get().latest], [["ho", "hi failed"], "ho"]);
  const row = list.get().rows[1];
  assert.equal(row.why.code, "forbidden");
  row.retry(new Event("click"));
  assert.deepEqual(rows(), ["ho", "hi sending"]);
  await server.settled();
  assert.deepEqual([rows(), list.get().rows[1].id], [["ho", "hi"], id]);
  server.refuse("forbidden");
  list.get().send("again");
  await server.settled();
  list.get().rows[2].discard();
  assert.deepEqual(rows(), ["ho", "hi"]);
  list.get().send(undefined);
  assert.deepEqual(rows(), ["ho", "hi"]);
});

test("every binary type shows and arrives as bytes, also without `crypto`", async (t) => {
  const { server, list } = await open(t);
  const crypto = Object.getOwnPropertyDescriptor(globalThis, "crypto");
  delete globalThis.crypto;
  t.after(() => Object.defineProperty(globalThis, "crypto", crypto));
  const bytes = new Uint8Array([0, 1, 2]);
  for (const data of [bytes.buffer.slice(1), new DataView(bytes.buffer, 1), new Int8Array([1, 2])]) list.get().send(data);
  const shown = () => list.get().rows.map(({ state, content_type, data }) => [state, content_type, data]);
  const expected = (state) => Array(3).fill([state, "application/octet-stream", new Uint8Array([1, 2])]);
  assert.deepEqual(shown(), expected("sending"));
  await server.settled();
  assert.deepEqual(shown(), expected("sent"));
});

test("nobody can take the place of a line that is there", async (t) => {
  const { server, list, rows } = await open(t);
  list.get().send("mine");
  await server.settled();
  const { id, tags } = list.get().rows[0];
  assert.equal(tags.echo, id);
  server.publish("chat.7", "theirs", { tags: { echo: id } });
  await server.settled();
  assert.deepEqual(rows(), ["mine", "theirs"]);
  assert.notEqual(list.get().rows[1].id, id);
});

test("unread counts what was not loaded, and only forwards", async (t) => {
  const server = fakeServer();
  fill(server, 200);
  const { list } = await open(t, { server, last: 10 });
  const { unread } = list.get();
  assert.deepEqual([unread("7-20"), unread("7-200"), unread("7-300"), unread(), unread("3-1")], [180, 0, 0, 10, 10]);
});

/** Restarts the node from a copy that ends at `seam`, in the epoch 9, with two new messages. */
async function repair(t, server, seam) {
  server.stop();
  const append = t.mock.method(Log.prototype, "append");
  server.publish("chat.7", "lost");
  const log = append.mock.calls[0].this, read = log.read.bind(log);
  const kept = log.kept.slice(0, seam).map((message, index) => ({ ...message, position: `9-${index + 1}` }));
  Object.assign(log, { epoch: 9, head: seam, kept });
  log.read = (from) => {
    if (!from.startsWith("7-")) return read(from);
    const to = `9-${Math.min(from.slice(2), seam)}`, { subscribed, items } = read(to);
    return { subscribed: { ...subscribed, answer: "gap", from }, items: [{ type: "gap", topic: "chat.7", reason: "data_loss", from, to, missed: null }, ...items] };
  };
  for (const data of ["a", "b"]) server.publish("chat.7", data);
  server.start();
}

test("after a repair the lost rows are gone, and a deletion finds the others", async (t) => {
  const server = fakeServer();
  fill(server, 5);
  const { list, rows } = await open(t, { server });
  await repair(t, server, 3);
  await until(list, ({ latest }) => latest === "b");
  assert.deepEqual(rows(), ["1", "2", "3", "data_loss gap", "a", "b"]);
  server.deleteMessage("chat.7", "9-2", { announce: true });
  await server.settled();
  assert.deepEqual(rows(), ["1", "3", "data_loss gap", "a", "b"]);
});

test("unread counts from a position that predates a repair, even if that was lost", async (t) => {
  const server = fakeServer();
  fill(server, 5);
  await repair(t, server, 3);
  const { list, rows } = await open(t, { server });
  await until(list, ({ unread }) => unread("7-1") === 4);
  await until(list, ({ unread }) => unread("7-5") === 2);
  assert.deepEqual(rows(), ["1", "2", "3", "a", "b"]);
});

test("a gap is a row between two messages, and none before the first", async (t) => {
  const server = fakeServer();
  fill(server, 3);
  const { list, rows } = await open(t, { server });
  server.stop();
  fill(server, 3);
  server.trim("chat.7", "7-5");
  server.start();
  await server.settled();
  assert.deepEqual(rows(), ["1", "2", "3", "trimmed gap", "3"]);
  assert.equal(list.get().rows[3].missed, 2);
});

test("a list that was empty shows a gap for the messages that it missed", async (t) => {
  const { server, list, rows } = await open(t, { last: 2 });
  server.stop();
  fill(server, 4);
  server.trim("chat.7", "7-2");
  server.start();
  await server.settled();
  assert.deepEqual([rows(), list.get().rows[0].missed, list.get().more], [["trimmed gap", "3", "4"], 2, false]);

  const late = await open(t, { server });
  assert.deepEqual(late.rows(), ["3", "4"]);
});

test("it keeps so many rows, and says whether there are older ones", async (t) => {
  const { server, list, rows } = await open(t, { last: 5, maxRows: 8 });
  fill(server, 30);
  await server.settled();
  assert.deepEqual([rows(), list.get().more], [["23", "24", "25", "26", "27", "28", "29", "30"], false]);
});

test("an empty topic is live, and so is one whose messages are gone", async (t) => {
  const { list } = await open(t);
  assert.deepEqual([list.get().state, list.get().rows, list.get().more], ["live", [], false]);
  const server = fakeServer();
  fill(server, 3);
  server.trim("chat.7");
  const old = await open(t, { server });
  await until(old.list, ({ state }) => state === "live");
  assert.deepEqual([old.rows(), old.list.get().head, old.list.get().unread("7-1")], [[], "7-3", 2]);
});

test("a refusal is a state of the list, and listening again asks again", async (t) => {
  const told = t.mock.method(console, "error", () => {});
  const server = fakeServer();
  server.refuse("forbidden", { of: "subscribe" });
  const { list, leave } = await open(t, { server });
  assert.deepEqual([list.get().state, list.get().why.code, told.mock.callCount()], ["refused", "forbidden", 1]);
  leave();
  server.publish("chat.7", "hi");
  await until(list, ({ state }) => state === "live");
  assert.deepEqual([list.get().why, list.get().rows.length], [undefined, 1]);
});

test("it begins with a page of the server and continues after it", async (t) => {
  const server = fakeServer();
  fill(server, 60);
  const backend = connect("http://fake", server.options);
  const initial = JSON.parse(JSON.stringify(await backend.page("chat.7", { last: 20 })));
  const list = feed(backend, "chat.7", { initial });
  assert.deepEqual([list.get().rows.length, list.get().more, list.get().unread("7-50")], [20, true, 10]);
  server.publish("chat.7", "next");
  const opened = await open(t, { server, initial });
  assert.deepEqual([opened.rows().length, opened.rows().at(-1)], [21, "next"]);
  await backend.close();
});

test("leaving for a moment sends nothing, and one that left for good unsubscribes", async (t) => {
  const server = fakeServer();
  const { list, leave } = await open(t, { server });
  t.mock.timers.enable({ apis: ["setTimeout"] });
  const asked = t.mock.method(server.options.WebSocket.prototype, "send");
  leave();
  const again = list.subscribe(() => {});
  t.mock.timers.tick(1500);
  await server.settled();
  assert.equal(asked.mock.callCount(), 0);
  again();
  t.mock.timers.tick(1500);
  await server.settled();
  assert.deepEqual(asked.mock.calls.map(({ arguments: [text] }) => JSON.parse(text).type), ["unsubscribe"]);
});

for (const [options, count] of [[{ most: 3 }, 3], [{ most: 3, maxRows: 4 }, 4]]) {
  test(`\`most\` is an alias of \`maxRows\`, which takes precedence: ${JSON.stringify(options)}`, async (t) => {
    const { server, rows } = await open(t, { last: 1, ...options });
    fill(server, 10);
    await server.settled();
    assert.equal(rows().length, count);
  });
}
