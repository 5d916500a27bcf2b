// Presence, and the settings that change members and names.

import assert from "node:assert/strict";
import { it } from "node:test";
import { balance, token, until } from "../harness.js";
import { assertHas } from "../outcomes.js";
import { api, connect, open, plain, post, publish, sign, stored, unique } from "./client.js";

const counted = (sdk, clients) => until(`${clients} members`, async () => (await sdk.presenceStats()).numClients === clients);

export function presence(cluster, format) {
  const [n1, n2, n3, edge] = cluster.nodes;

  it("each connection is a member, with the info of its tokens", async (t) => {
    const channel = unique("room.");
    const watcher = await connect(t, n1, { format }).subscribe(channel, { joinLeave: true });
    const quiet = await connect(t, n2, { format }).subscribe(channel);
    const ben = connect(t, edge, { format, token: sign({ sub: "ben", info: { name: "Ben" } }) });
    const { sdk } = await ben.subscribe(channel, { token: sign({ sub: "ben", channel, info: { seat: 7 } }) });
    const info = { user: "ben", client: await ben.id(), connInfo: { name: "Ben" }, chanInfo: { seat: 7 } };
    assertHas(await watcher.event("join", (join) => join.info.user === "ben"), { info });
    await counted(sdk, 3);
    assertHas(await sdk.presenceStats(), { numClients: 3, numUsers: 2 });
    assertHas(plain(await quiet.sdk.presence()).clients[info.client], info);
    sdk.unsubscribe();
    assertHas(await watcher.event("leave"), { info });
    await counted(quiet.sdk, 2);
    assert.deepEqual([...quiet.named("join"), ...quiet.named("leave")], []);
  });

  it("a subscriber finds itself in the first list that it requests", async (t) => {
    const client = connect(t, edge, { format });
    const { clients } = await client.request(unique("room.")).sdk.presence();
    assert.deepEqual(Object.keys(clients), [await client.id()]);
  });

  it("join_leave reports a connection that was cut, without being asked", async (t) => {
    const channel = unique("room.loud.");
    const watcher = await connect(t, n3, { format }).subscribe(channel);
    const balancer = await balance(t, [n2]);
    await connect(t, balancer, { format, user: "ben" }).subscribe(channel);
    const { info } = await watcher.event("join", (join) => join.info.user === "ben");
    assertHas(await balancer.offline(() => watcher.event("leave")), { info });
  });

  it("the only member is announced each time that it returns", async (t) => {
    const channel = unique("room.loud.");
    const member = await connect(t, n1, { format }).subscribe(channel);
    await member.event("join");
    for (let round = 0; round < 3; round += 1) {
      member.sdk.unsubscribe();
      await until("an empty channel", async () => !(await api(n1, "presence_stats", { channel })).num_clients);
      member.sdk.subscribe();
      await member.event("join");
    }
  });

  it("an override hides a subscriber from the list or from joins, and it still sees the others", async (t) => {
    const channel = unique("room.loud.");
    const enter = (user, override) => connect(t, n2, { format, user }).subscribe(channel, { token: sign({ sub: user, channel, override }) });
    const unlisted = await enter("unlisted", { presence: { value: false } });
    const silent = await enter("silent", { Join_Leave: { Value: false } });
    await counted(unlisted.sdk, 1);
    await enter("late", { presence: { value: false } });
    for (const one of [unlisted, silent]) await one.event("join", (join) => join.info.user === "late");
    assert.ok(unlisted.named("join").every((join) => join.info.user !== "silent"));
    assert.deepEqual(Object.values((await unlisted.sdk.presence()).clients).map((one) => one.user), ["silent"]);
  });

  it("a client that is not a member needs the grant to see the members", async (t) => {
    const channel = unique("room.");
    await counted((await connect(t, n1, { format }).subscribe(channel)).sdk, 1);
    const outsider = connect(t, n2, { format, user: "ben" });
    await assert.rejects(outsider.sdk.presence(channel), { code: 103 });
    await assert.rejects(outsider.sdk.presenceStats(channel), { code: 103 });
    await assert.rejects((await outsider.subscribe(unique())).sdk.presence(), { code: 103 });
    const moderator = connect(t, n2, { format, token: token("cem", { presence: [channel] }) });
    assertHas(await moderator.sdk.presenceStats(channel), { numClients: 1 });
  });
}

export function settings(cluster) {
  const [n1] = cluster.nodes;

  it("with member = user, a user is one member, shared with native clients", async (t) => {
    const node = await cluster.addEdge({ env: { FANFARE_CENTRIFUGO__MEMBER: "user" } });
    t.after(() => node.kill());
    const channel = unique("room.");
    const watcher = await connect(t, node).subscribe(channel, { joinLeave: true });
    await connect(t, node).subscribe(channel);
    await n1.subscribe(token("ben", { subscribe: [channel], presence: [channel] }), { topic: channel, join: channel });
    await watcher.event("join", ({ info }) => info.user === "ben" && info.client === "ben");
    await counted(watcher.sdk, 2);
    assert.deepEqual(Object.keys((await watcher.sdk.presence()).clients).sort(), ["anna", "ben"]);
    const [{ members }] = await n1.call("members", { topic: channel });
    assert.deepEqual(members.map(({ id }) => id).sort(), ["anna", "ben"]);
  });

  it("with the separator ':', colons and dots change places", async (t) => {
    const node = await cluster.addEdge({ env: { FANFARE_CENTRIFUGO__SEPARATOR: ":" } });
    t.after(() => node.kill());
    const client = connect(t, node);
    const reader = await client.subscribe("chat:v1.2");
    await publish(node, "chat:v1.2", 1);
    await n1.publish({ topic: "chat.v1:2", data: 2 });
    await reader.receives([1, 2]);
    assert.equal((await stored(n1, "chat.v1:2")).length, 2);
    assert.equal(await client.refusal("chat.v1"), 103);
    assert.deepEqual(await api(node, "channels", { pattern: "chat:v1.*" }), { channels: { "chat:v1.2": { num_clients: 1 } } });
  });

  it("the routes are 404 until the dialect is configured", async (t) => {
    const unset = Object.keys(n1.env).filter((key) => key.includes("CENTRIFUGO")).map((key) => [key, undefined]);
    const node = await cluster.addEdge({ env: Object.fromEntries(unset) });
    t.after(() => node.kill());
    assert.equal((await post(node, "info", {})).status, 404);
    await assert.rejects(open(t, node), /404/);
  });

  it("the dialect's secret is enough for a node, whose native routes then refuse everybody", async (t) => {
    const node = await cluster.addEdge({ env: { FANFARE_AUTH__SECRET: undefined } });
    t.after(() => node.kill());
    const topic = unique();
    await connect(t, node).subscribe(topic);
    for (const credential of [sign({ sub: "anna" }), token("anna")]) assert.equal((await node.fetch(credential, "history", { topic })).status, 401);
  });
}
