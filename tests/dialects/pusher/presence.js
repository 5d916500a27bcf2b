// Presence channels, signed-in users and watchlists.

import assert from "node:assert/strict";
import { it } from "node:test";
import { balance, range } from "../harness.js";
import { backend, connect, connectRaw, Events, named, SUCCEEDED } from "./app.js";

/** Returns the changes that a client was sent, such as `+ben`. pusher-js would hide a repeated removal from the application. */
export const changes = ({ frames }) =>
  frames.all.filter(({ event }) => event.includes(":member_")).map(({ event, data }) => `${event.endsWith("added") ? "+" : "-"}${data.user_id}`);

export function presence({ nodes: [n1, n2, n3], edge }) {
  const as = (user_id) => ({ member: { user_id, user_info: { name: `${user_id}!` } } });

  it("removes members in the order of their grace periods, and keeps one that reconnects", async (t) => {
    const name = "presence-grace";
    const observer = connect(t, n1, as("observer"));
    const room = await observer.subscribe(name);
    const balancer = await balance(t, [n2]);
    const returning = await connect(t, balancer, as("returning")).subscribe(name);
    const sockets = {};
    for (const user_id of ["lost", "closed", "unsubscribed"]) {
      sockets[user_id] = await connectRaw(t, edge);
      await sockets[user_id].join(name, { user_id });
    }
    for (let added = 0; added < 4; added++) await room.take("pusher:member_added");
    sockets.unsubscribed.send({ event: "pusher:unsubscribe", data: { channel: name } });
    await room.take("pusher:member_removed");
    balancer.cut();
    await returning.take("pusher:subscription_succeeded");
    sockets.lost.socket.terminate();
    sockets.closed.socket.close();
    await room.next(({ event, data }) => event === "pusher:member_removed" && data.id === "lost", 120_000);
    assert.deepEqual(changes(observer).slice(4), ["-unsubscribed", "-closed", "-lost"]);
  });

  it("lists each user once, however many connections the user has", async (t) => {
    const name = "presence-room";
    const anna = connect(t, n1, as("anna"));
    const room = await anna.subscribe(name);
    assert.deepEqual(room.source.members.me, { id: "anna", info: { name: "anna!" } });
    const tabs = [n2, edge].map((node) => connect(t, node, as(42)));
    await tabs[0].subscribe(name);
    assert.deepEqual(await room.take("pusher:member_added"), { id: "42", info: { name: "42!" } });
    await tabs[1].subscribe(name);
    const { count, ids, hash } = (await tabs[1].frames.next(named(SUCCEEDED))).data.presence;
    assert.deepEqual([count, ids.sort(), hash], [2, ["42", "anna"], { 42: { name: "42!" }, anna: { name: "anna!" } }]);
    tabs[0].pusher.unsubscribe(name);
    await connect(t, n2, as("é *.>")).subscribe(name);
    await room.take("pusher:member_added");
    tabs[1].pusher.unsubscribe(name);
    await room.take("pusher:member_removed");
    assert.deepEqual(changes(anna), ["+42", "+é *.>", "-42"]);
    assert.ok(!room.all.some(named("pusher:subscription_count")));
  });

  it("verifies member data as it was sent, and refuses unusable data", async (t) => {
    const raw = await connectRaw(t, n3);
    for (const member of ["{", {}, { user_id: "" }, { user_id: {} }, { user_id: "a", user_info: "x".repeat(1025) }]) {
      assert.equal((await raw.join("presence-data", member)).event, "pusher:subscription_error", JSON.stringify(member));
    }
    assert.equal((await raw.subscribe("presence-data", { auth: raw.sign("presence-data") })).event, "pusher:subscription_error");
    const info = "x".repeat(1022);
    const { data } = await raw.join("presence-data", `{ "user_info": "${info}",\n "user_id": "\\u00e9\\/" }`);
    assert.deepEqual(JSON.parse(data).presence, { count: 1, ids: ["é/"], hash: { "é/": info } });
  });

  it("uses the signed-in user if there is no member data", async (t) => {
    const client = connect(t, edge, { user: { id: "carla", user_info: { name: "Carla" } } });
    await client.signIn();
    assert.deepEqual((await client.subscribe("presence-users")).source.members.me, { id: "carla", info: { name: "Carla" } });
  });

  it("sends to all connections of a user, and to no other user", async (t) => {
    const ids = ["d.e", "d.e", "d%2Ee", "*", "d.>", "auth0|é @"];
    const users = await Promise.all(ids.map((id, index) => connect(t, index % 2 ? edge : n2, { user: { id } }).signIn()));
    for (const id of new Set(ids)) await backend(n1).sendToUser(id, "n", id);
    for (const id of new Set(ids)) await backend(n1).sendToUser(id, "n", "end");
    for (const [index, user] of users.entries()) assert.deepEqual(await user.through("end"), [ids[index], "end"]);
  });

  it("reports a watchlist's state at sign-in, and then its changes", async (t) => {
    const early = connect(t, n1, { user: { id: "early" } });
    await early.signIn();
    const watcher = connect(t, edge, { user: { id: "watcher", watchlist: ["early", "la.te"] } });
    const list = new Events(watcher.pusher.user.watchlist);
    await watcher.signIn();
    assert.deepEqual((await list.take("online")).user_ids, ["early"]);
    assert.deepEqual((await list.take("offline")).user_ids, ["la.te"]);
    await connect(t, n2, { user: { id: "la.te" } }).signIn();
    assert.deepEqual((await list.take("online")).user_ids, ["la.te"]);
    early.pusher.disconnect();
    assert.deepEqual((await list.take("offline")).user_ids, ["early"]);
  });

  it("cuts a watchlist to 100 users, with 4302", async (t) => {
    const watchlist = range(1, 101).map((n) => `friend-${n}`);
    const client = connect(t, n3, { user: { id: "popular", watchlist } });
    const list = new Events(client.pusher.user.watchlist);
    await client.signIn();
    assert.equal(await client.codes.next(), 4302);
    const offline = [];
    while (offline.length < 100) offline.push(...(await list.take("offline")).user_ids);
    assert.deepEqual(offline.sort(), watchlist.slice(0, 100).sort());
  });
}
