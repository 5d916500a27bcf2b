// Presence events, as a hook receives them from a cluster.

import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { test } from "node:test";
import { cliJson, createHook, leaderOf, rawSocket, releaseTest, restart, startCluster, token, until } from "./support.js";

const cluster = await startCluster();

/** Joins a room over a new WebSocket. Returns a function that leaves it. */
async function join(t, node, topic, member, options = {}) {
  const socket = await rawSocket(t, `ws://${node.host}/v1/ws`);
  socket.send({ type: "hello", token: token(member, { presence: [">"] }) });
  socket.send({ type: "join", id: 1, topic, ...options });
  assert.equal((await socket.next(({ id }) => id === 1)).type, "joined");
  return () => socket.send({ type: "leave", id: 2, topic });
}

/** Returns a function that waits for the next events of a room, and fails if there are any others. */
function expectation(hook, room) {
  const expected = [];
  const events = () => hook.items(`$events.${room}`).map(({ event, data }) => `${event} ${data?.member ?? ""}`.trim());
  return async (...next) => {
    expected.push(...next);
    await until(next.join(), () => events().length >= expected.length);
    assert.deepEqual(events(), expected);
  };
}

test("the first hook of a room learns who is there, and a second one begins in the middle", async (t) => {
  const topic = "lobby.1";
  await join(t, cluster.edge, "unwatched", "anna");
  const leave = await join(t, cluster.edge, topic, "anna", { data: { name: "Anna" } });
  const first = await createHook(t, cluster, "first", ["--presence", "lobby.*"]);
  const expect = expectation(first, topic);
  await expect("$occupied", "$joined anna");
  const second = await createHook(t, cluster, "second", ["--presence", topic]);
  leave();
  await expect("$left anna", "$vacated");
  await expectation(second, topic)("$left anna", "$vacated");
  const payloads = [{ topic }, { topic, member: "anna", data: { name: "Anna" } }, { topic, member: "anna" }, { topic }];
  assert.deepEqual(first.items().map(({ data }) => data), payloads);
  assert.equal((await cluster.edge.fetch(token("anna", { subscribe: ["$events.>"] }), "poll", { topic: `$events.${topic}` })).status, 403);
});

test("an administrator erases the events of a room, and its members still get their $left", async (t) => {
  const hook = await createHook(t, cluster, "clinic", ["--presence", "clinic.*"]);
  const expect = expectation(hook, "clinic.1");
  const leaveAnna = await join(t, cluster.edge, "clinic.1", "anna");
  await expect("$occupied", "$joined anna");
  const leaveBen = await join(t, cluster.edge, "clinic.1", "ben");
  await expect("$joined ben");
  leaveAnna();
  await expect("$left anna");
  await until("the hook to catch up", async () => (await hook.status()).lag === 0);

  const stored = async () => (await cliJson(cluster, "topic", "list", "$events.clinic.>")).length;
  await cluster.cli("topic", "delete", "*.clinic.>", "--yes");
  assert.equal(await stored(), 1);
  await cluster.cli("topic", "delete", "$events.clinic.>", "--yes");
  assert.equal(await stored(), 0);
  leaveBen();
  await expect("$left ben", "$vacated");
});

test("deleting topics deletes the presence events of their rooms, also of those without messages", async (t) => {
  const hook = await createHook(t, cluster, "acme", ["--presence", "acme.*"]);
  for (const room of ["acme.1", "acme.2", "acme.3"]) {
    const expect = expectation(hook, room);
    const leave = await join(t, cluster.edge, room, "anna");
    await expect("$occupied", "$joined anna");
    leave();
    await expect("$left anna", "$vacated");
  }
  await cluster.edge.publish({ topic: "acme.1", data: "hello" });
  const stored = async () => (await cliJson(cluster, "topic", "list", "$events.acme.>")).length;
  await cluster.cli("topic", "delete", "acme.1", "--yes");
  assert.equal(await stored(), 2);
  await assert.rejects(cluster.cli("topic", "delete", "acme.>"), { code: 2, stderr: /presence events of 2 rooms/ });
  await cluster.cli("topic", "delete", "acme.>", "--yes");
  assert.equal(await stored(), 0);
});

test("erasing a member who is online leaves no data of theirs, and the hook still gets the $left", async (t) => {
  const hook = await createHook(t, cluster, "ward", ["--presence", "ward.*"]), room = "ward.1";
  const expect = expectation(hook, room);
  await join(t, cluster.edge, room, "nurse", { data: "Oak Street" });
  await expect("$occupied", "$joined nurse");
  await join(t, cluster.edge, room, "patient", { data: "Elm Street" });
  await expect("$joined patient");
  await cluster.edge.publish({ topic: "user.patient.inbox", data: "Elm Street" });
  const author = token("patient", { publish: [room] });
  await until("the message", async () => (await cluster.edge.fetch(author, "publish", { topic: room }, { method: "POST", body: "Elm Street" })).ok);
  const directories = cluster.nodes.slice(0, 3).map(({ args }) => args[args.indexOf("--data") + 1]);
  const isStored = (text) => spawnSync("grep", ["-rq", text, ...directories]).status === 0;
  const isTraced = async (subject) => (await cluster.edge.call("trace", { subject }))[0].events.length > 0;

  const erase = ["erase", "patient", "--own-topics", "user.patient.>"];
  await assert.rejects(cluster.cli(...erase), { code: 2, stderr: /1 topic with 1 message.*by patient.*--yes/ });
  assert.deepEqual([isStored("Elm Street"), await isTraced("patient")], [true, true]);
  assert.match(await cluster.cli(...erase, "--yes"), /deleted 2 presence events/);
  await expect("$left patient");
  assert.deepEqual([isStored("Elm Street"), await isTraced("patient")], [false, false]);
  assert.deepEqual([isStored("Oak Street"), await isTraced("nurse")], [true, true]);
});

releaseTest("H4: every $joined gets its $left when the leader and a member's node are killed", async (t) => {
  const room = "chat.7";
  const hook = await createHook(t, cluster, "chat", ["--presence", "chat.*"]);
  const expect = expectation(hook, room);
  const storage = cluster.nodes.slice(0, 3);
  // Anna has a connection that outlives any one node.
  for (const node of storage) await join(t, node, room, "anna");
  await expect("$occupied", "$joined anna");

  await join(t, cluster.edge, room, "ben");
  await join(t, cluster.edge, "chat.guests", "visitor", { guest: true });
  await expect("$joined ben");
  const expectOfGuests = expectation(hook, "chat.guests");
  await expectOfGuests("$occupied");
  await cluster.edge.kill();
  await expect("$left ben");
  await expectOfGuests("$vacated");

  const leader = await leaderOf(cluster, `$members.${room}`);
  await join(t, leader, room, "cem");
  await join(t, leader, room, "dora");
  await expect("$joined cem", "$joined dora");
  await leader.kill();
  const survivors = storage.filter((node) => node !== leader);
  await join(t, survivors[0], room, "cem");
  await expect("$left dora");

  await Promise.all(survivors.map((node) => node.kill()));
  await restart(cluster, ...cluster.nodes);
  await expect("$left anna", "$left cem", "$vacated");
});
