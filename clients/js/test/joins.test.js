// The frames of joins and their times, against a node whose every word the test chooses.

import assert from "node:assert/strict";
import { mock, test } from "node:test";
import { join, members, who } from "../src/presence.js";
import { message, pass, scripted, settle, stopTime } from "./scripted.js";

stopTime();

const ABLE = { features: ["in_order", "presence"] };

/** A client that has joined `chat`. */
async function joined(me = { member: "anna", data: 0 }) {
  mock.method(console, "error", () => {});
  const all = scripted(), handle = join(all.client, "chat", me);
  await settle();
  const [socket] = all.sockets;
  await socket.accept("7-0", ABLE);
  await accept(socket);
  await handle.ready;
  return { ...all, socket, handle };
}

/** Answers the joins that were sent, and gives them. */
async function accept(socket) {
  const frames = socket.take("join");
  for (const { id, topic } of frames) await socket.say({ type: "joined", id, topic });
  return frames;
}

test("a join alone keeps the connection, and is repeated on the next one with the newest data", async () => {
  const { client, socket, sockets, handle } = await joined();
  await pass(6_000);
  assert.equal(client.status.state, "live", "a routine ping is no doubt");
  await socket.say({ type: "pong", id: socket.take("ping")[0].id });
  await pass(5_900);
  assert.deepEqual([client.status.state, socket.closed], ["live", false]);
  await socket.drop();
  const changed = handle.update(1);
  await pass(600);
  await sockets[1].accept("7-0", ABLE);
  assert.deepEqual((await accept(sockets[1])).map(({ id, ...frame }) => frame), [{ type: "join", topic: "chat", member: "anna", data: 1 }]);
  await changed;
  handle.leave();
  await handle.done;
  await pass(10_200);
  assert.deepEqual([sockets[1].take("leave").length, client.status.state], [1, "idle"]);
});

test("with a join it leaves a silent node before the grace is over", async () => {
  const { socket } = await joined();
  await pass(10_900);
  assert.deepEqual([socket.take("ping").length, socket.closed], [1, false]);
  await pass(200);
  assert.equal(socket.closed, true);
});

test("with a join it tries every 4 s at least, however long the outage, and without one it backs off", async () => {
  mock.method(Math, "random", () => 0.999);
  const { client, sockets } = scripted({ transports: ["ws"] });
  client.subscribe("news", () => {});
  async function longest(attempts) {
    let most = 0;
    for (let n = 0; n < attempts; n++) {
      await settle();
      const [count, began] = [sockets.length, Date.now()];
      await sockets.at(-1).drop();
      while (sockets.length === count) await pass(100);
      most = Math.max(most, Date.now() - began);
    }
    return most;
  }
  const handle = join(client, "chat", { member: "anna" });
  assert.ok((await longest(12)) <= 4000);
  handle.leave();
  assert.ok((await longest(2)) > 4000);
  await sockets.at(-1).drop();
  const count = sockets.length;
  join(client, "chat", { member: "anna" });
  await settle();
  assert.equal(sockets.length, count + 1, "a join ends a long wait");
});

test("updates never pass the node's rate, the newest arrives, and another topic gets its turn", async () => {
  const { client, socket, handle } = await joined();
  const sent = [];
  for (let n = 1; n <= 300; n++) {
    handle.update(n);
    if (n === 250) join(client, "other", { member: "anna" });
    await pass(10);
    sent.push(...(await accept(socket)));
  }
  assert.ok(sent.length >= 100 && sent.length <= 99 + 6, `${sent.length} frames in 3 s`);
  assert.ok(sent.some(({ topic }) => topic === "other"));
  await pass(500);
  sent.push(...(await accept(socket)));
  assert.equal(sent.at(-1).data, 300);
});

test("what a node refuses for now is sent again, not before the time that it names", async () => {
  const { socket, handle } = await joined();
  const changed = handle.update(1);
  await settle();
  await socket.say({ type: "error", id: socket.take("join")[0].id, code: "rate_limited", advice: "retry_later", retry_after_ms: 3000 });
  await pass(3000);
  assert.deepEqual(socket.take("join"), []);
  await pass(2600);
  assert.equal((await accept(socket))[0].data, 1);
  await changed;
});

test("a `left` that was not asked for ends or repeats the join, and never the subscription of that topic", async () => {
  const { client, socket, handle } = await joined(), got = [];
  client.subscribe("chat", ({ data }) => got.push(data));
  await settle();
  await socket.answer("7-0");
  await socket.say({ type: "left", topic: "chat", code: "overloaded", advice: "retry_later" });
  await pass(2600);
  assert.equal((await accept(socket)).length, 1);
  await socket.say({ type: "left", topic: "chat", code: "forbidden", advice: "give_up", detail: "no grant" });
  await assert.rejects(handle.done, { code: "forbidden", topic: "chat" });
  await assert.rejects(handle.update(2), { code: "forbidden" });
  await socket.say({ type: "items", items: [message("7-1", "hi", { topic: "chat" })] });
  assert.deepEqual([got, socket.take("leave"), socket.take("subscribe")], [["hi"], [], []]);
});

test("data that JSON would lose is refused, and the member stays as it was", async () => {
  const { client, socket, handle } = await joined(), codes = [];
  for (const call of [handle.update({ rooms: new Set([1]) }), join(client, "other", { data: new Map() }).ready]) call.catch(({ field }) => codes.push(field));
  await pass(1000);
  assert.deepEqual([codes, socket.take("join"), socket.take("leave")], [["data", "data"], [], []]);
});

test("a question about many long ids is split into requests that fit through a proxy", async () => {
  const ids = Array.from({ length: 100 }, (_, n) => String(n).padEnd(120, "x"));
  const fetch = async (url) => {
    const members = new URL(url).searchParams.getAll("member").map((id) => ({ id }));
    return Response.json({ topic: "chat", count: 100, members, more: false }, { status: url.length > 8000 ? 400 : 200 });
  };
  const { members, more } = await who(scripted({ fetch }).client, "chat", { members: ids });
  assert.deepEqual([members.map(({ id }) => id), more], [ids, false]);
});

test("a request whose URL is too long is not repeated", async () => {
  const { client, requests } = scripted(), codes = [];
  who(client, "chat").catch(({ code }) => codes.push(code));
  await settle();
  await requests[0].json("<h1>Too long</h1>", 414);
  await pass(2000);
  assert.deepEqual([codes, requests.length], [["http_414"], 1]);
});

test("a cluster without presence is named as the reason", async () => {
  mock.method(console, "error", () => {});
  const { client, sockets, requests } = scripted();
  const [handle, list, asked] = [join(client, "chat"), members(client, "chat", () => {}), who(client, "chat")];
  const refused = assert.rejects(asked, { code: "unsupported" });
  await settle();
  const [socket] = sockets;
  socket.open();
  await socket.say({ type: "welcome", features: ["in_order"] });
  await socket.say({ type: "error", id: socket.take("subscribe")[0].id, code: "invalid_topic", advice: "give_up" });
  await socket.say({ type: "error", id: socket.take("join")[0].id, code: "invalid_argument", advice: "give_up", field: "type" });
  await requests[0].json({ code: "no_route", advice: "give_up" }, 404);
  await assert.rejects(handle.ready, { code: "unsupported", message: /fanfare cluster upgrade/ });
  await assert.rejects(list.ready, { code: "unsupported" });
  await refused;
});

test("a join that needs a token ends if there is none", async () => {
  mock.method(console, "error", () => {});
  const { client, sockets } = scripted();
  const ended = assert.rejects(join(client, "chat", { member: 17 }).ready, { code: "unauthenticated" });
  await settle();
  const [socket] = sockets;
  socket.open();
  await socket.say({ type: "welcome", features: ["presence"] });
  const [{ id, member }] = socket.take("join");
  assert.equal(member, "17");
  await socket.say({ type: "error", id, code: "unauthenticated", advice: "reauthenticate" });
  await ended;
  for (const me of ["anna", { id: "anna" }]) assert.throws(() => join(client, "chat", me), /member: "anna"/);
});

test("a session that is older than the upgrade of its cluster can join", async () => {
  const { client, sockets } = scripted();
  const handle = join(client, "chat");
  await settle();
  sockets[0].open();
  await sockets[0].say({ type: "welcome", features: ["in_order"] });
  await accept(sockets[0]);
  await handle.ready;
});

test("a node that does not know of presence yet does not end a join that has worked", async () => {
  const { socket, sockets } = await joined();
  await socket.drop();
  await pass(600);
  await sockets[1].accept();
  await sockets[1].say({ type: "error", id: sockets[1].take("join")[0].id, code: "invalid_argument", advice: "give_up", field: "type" });
  await pass(2600);
  assert.equal(sockets[1].take("join").length, 1);
});

test("the list is first shown at the head, though its backlog comes in several frames", async () => {
  const { client, sockets } = scripted(), shown = [];
  members(client, "chat", ({ members, joined }) => shown.push([members.length, joined.length]));
  await settle();
  const [socket] = sockets, topic = "$members.chat";
  socket.open();
  await socket.say({ type: "subscribed", id: socket.take("subscribe")[0].id, topic, from: "9-4", head: "9-6" });
  const say = (position, event, data) => socket.say({ type: "items", items: [message(position, data, { topic, event })] });
  await say("9-5", "$members", { count: 1, guests: 0, members: [{ id: "a" }] });
  await say("9-6", "$change", { count: 2, guests: 0, joined: [{ id: "b" }] });
  await say("9-7", "$change", { count: 3, guests: 0, joined: [{ id: "c" }] });
  assert.deepEqual(shown, [[2, 0], [3, 1]]);
});

test("a stream that only says to try again has not joined, though it comes in pieces", async () => {
  const { client, sockets, requests } = scripted(), ready = mock.fn();
  join(client, "chat", { member: "anna" }).ready.then(ready);
  await settle();
  await sockets[0].drop();
  await pass(600);
  const write = await requests[0].stream();
  await write("retry: 800\nevent: $disconnect\n");
  await write({ type: "disconnect", code: "not_ready", advice: "reroute" });
  assert.deepEqual([ready.mock.callCount(), requests[0].ended], [0, true]);
});

test("with nothing but a join it falls back to a stream, and leaves one that is silent", async () => {
  const { client, sockets, requests } = scripted();
  const handle = join(client, "chat", { member: "anna", data: { name: "A" } });
  await settle();
  await sockets[0].drop();
  await pass(600);
  const [{ url, stream }] = requests;
  assert.equal(decodeURIComponent(url.pathname + url.search), '/v1/sse?join=chat&member=anna&data={"name":"A"}&heartbeat=15');
  await (await stream())("retry: 1000\n\n");
  await handle.ready;
  assert.equal(client.status.via, "sse");
  await pass(25_000);
  assert.ok(requests[0].ended && requests.length > 1);
});

test("a rejoin tells the age of its data to a node that understands it", async () => {
  const { socket, sockets, handle } = await joined();
  await pass(2000);
  await socket.drop();
  await pass(500);
  await sockets[1].accept("7-0", { features: ["presence", "data_age"] });
  const [rejoin] = await accept(sockets[1]);
  handle.update(1);
  await settle();
  assert.deepEqual([rejoin.data_age_ms, sockets[1].take("join")[0].data_age_ms], [2500, undefined]);
});

test("a member list that is not JSON is an error, not an empty list", async () => {
  mock.method(console, "error", () => {});
  const { client, sockets } = scripted(), shown = mock.fn();
  const list = members(client, "chat", shown);
  await settle();
  await sockets[0].accept("9-0");
  await sockets[0].say({ type: "items", items: [{ ...message("9-1"), data: undefined, data_base64: "e30=", topic: "$members.chat", event: "$members" }] });
  assert.equal(shown.mock.callCount(), 0);
  await assert.rejects(list.done, { code: "bad_response" });
});

test("after a refused update, a rejoin has the age of the data that was accepted", async () => {
  const { socket, sockets, handle } = await joined();
  await pass(2000);
  const refused = assert.rejects(handle.update(1), { code: "invalid_argument" });
  await settle();
  await socket.refuse("join", { code: "invalid_argument", advice: "give_up", field: "data" });
  await refused;
  await socket.drop();
  await pass(600);
  await sockets[1].accept("7-0", { features: ["presence", "data_age"] });
  assert.deepEqual(sockets[1].take("join").map(({ data, data_age_ms }) => [data, data_age_ms]), [[0, 2600]]);
});
