// The server API, through cent.js wherever it has a method.

import assert from "node:assert/strict";
import { it } from "node:test";
import { isDeepStrictEqual } from "node:util";
import { CentClient } from "cent.js";
import { range, until } from "../harness.js";
import { assertHas } from "../outcomes.js";
import { API_KEY, FORMATS, call, connect, login, post, publish, sign, stored, unique } from "./client.js";

export function serverApi(cluster) {
  const [n1, n2, n3, edge] = cluster.nodes;
  const cent = new CentClient({ url: `${edge.url}/api`, apiKey: API_KEY });
  const becomes = (query, expected) => until(JSON.stringify(expected), async () => isDeepStrictEqual(await query(), expected));

  it("publish stores JSON or bytes with tags, once for each idempotency key", async () => {
    const channel = unique();
    const request = { channel, data: { n: 1 }, tags: { lang: "en" }, idempotency_key: "order 7/ü", delta: true };
    const position = await cent.publish(request);
    assert.deepEqual((await call(n2, "publish", request)).result, position);
    assertHas(await cent.publish({ channel, b64data: "/wAK" }), { offset: 2, epoch: position.epoch });
    const [bytes, json] = await stored(n1, channel);
    assertHas(json, { data: { n: 1 }, tags: { lang: "en" }, position: `${position.epoch}-1` });
    assertHas(bytes, { data_base64: "/wAK" });
    const { publications } = await cent.getHistory({ channel, limit: 1 });
    assert.deepEqual(publications, [{ data: { n: 1 }, offset: 1, tags: { lang: "en" } }]);
    await cent.removeHistory({ channel });
    assert.deepEqual((await cent.getHistory({ channel, limit: -1 })).publications ?? [], []);
    await cent.removeHistory({ channel: unique() });
  });

  it("broadcast has a response for each channel", async () => {
    const channels = [unique(), "chat.*", unique()];
    const { responses } = await cent.broadcast({ channels, data: "hello", idempotency_key: "k" });
    assert.deepEqual(responses.map(({ result, error }) => result?.offset ?? error.code), [1, 107, 1]);
    assertHas((await stored(n1, channels[2]))[0], { data: "hello" });
  });

  it("a batch runs in order, and continues after an error", async () => {
    const channel = unique();
    const publishes = (count) => range(1, count).map((data) => ({ publish: { channel, data } }));
    assert.equal((await post(n1, "batch", { commands: publishes(1001) })).status, 400);
    const { replies } = await call(n1, "batch", { commands: [{ publish: { data: 1 } }, ...publishes(30), { history: { channel, limit: -1 } }] });
    assertHas(replies.shift().error, { code: 107 });
    assert.deepEqual(replies.pop().history.publications.map(({ data }) => data), range(1, 30));
    assert.deepEqual(replies.map((reply) => reply.publish.offset), range(1, 30));
  });

  it("the older route takes a command on each line", async () => {
    const command = { method: "publish", params: { channel: unique(), data: 1 } };
    assert.deepEqual((await cent.pipeline([command])).map(({ offset }) => offset), [1]);
    assert.deepEqual((await cent.pipeline([command, command])).map(({ offset }) => offset), [2, 3]);
  });

  it("a bad or oversized request gets an error, and stores nothing", async () => {
    const channel = unique();
    for (const body of ["{", "[".repeat(50_000)]) {
      const response = await post(n2, "publish", body);
      assert.deepEqual([response.status, (await response.json()).error.code], [400, 107]);
    }
    for (const [params, code] of [
      [{ channel }, 107],
      [{ channel: 7, data: 1 }, 107],
      [{ channel, b64data: "?" }, 107],
      [{ channel, data: "x".repeat(65_536) }, 107],
      [{ channel, data: 1, tags: { a: "x".repeat(10_000) } }, 107],
      [{ channel, data: 1, version: 2 }, 108],
    ]) {
      const { error } = await call(n2, "publish", params);
      assert.equal(error?.code, code, JSON.stringify(params).slice(0, 80));
      assert.ok(error.message && error.message.length < 1000);
    }
    assertHas((await (await post(n2, "unknown", {})).json()).error, { code: 104 });
    assert.deepEqual(await stored(n1, channel), []);
  });

  it("presence, channels and info cover all nodes", async (t) => {
    const channel = unique("room.");
    assert.deepEqual(await cent.getPresence({ channel }), { presence: {} });
    const clients = cluster.nodes.map((node) => connect(t, node, { token: sign({ sub: "anna", info: node.name }) }));
    await Promise.all([...clients.map((client) => client.subscribe(channel)), clients[0].subscribe(`${channel}.a.b`)]);
    await becomes(() => cent.getPresenceStats({ channel }), { num_clients: 4, num_users: 1 });
    const client = await clients[1].id();
    assertHas((await cent.getPresence({ channel })).presence[client], { client, user: "anna", conn_info: "n2" });
    const channels = () => cent.getChannels({ pattern: `*${channel.slice(2)}*` });
    await becomes(channels, { channels: { [channel]: { num_clients: 4 }, [`${channel}.a.b`]: { num_clients: 1 } } });
    for (const { name } of cluster.nodes) {
      const node = await until(name, async () => (await cent.getInfo()).nodes.find((each) => each.name === name));
      assert.ok(node.uid && node.version && node.num_clients && node.num_users && node.num_channels && node.uptime >= 0, JSON.stringify(node));
    }
    for (const each of clients) each.sdk.disconnect();
    await becomes(channels, { channels: {} });
  });

  it("subscribe and unsubscribe apply to a user's connections, or to one of them", async (t) => {
    const [user, channel] = [unique("u"), unique("secret.")];
    const clients = FORMATS.map((format, index) => connect(t, cluster.nodes[index], { format, user }));
    const other = connect(t, n1);
    const [first] = await Promise.all([...clients, other].map((client) => client.id()));
    await cent.subscribe({ user, channel });
    await publish(n3, channel, 1);
    for (const client of clients) await client.receives([1]);
    await cent.unsubscribe({ user, channel, client: first });
    assertHas(await clients[0].event("unsubscribed"), { channel });
    await publish(n3, channel, 2);
    await clients[1].receives([1, 2]);
    assert.equal(await clients[0].refusal(channel), 103);
    assert.deepEqual([clients[0].named("publication").length, other.named("subscribed").length], [1, 0]);
  });

  it("subscribe replays from recover_since, and override changes presence", async (t) => {
    const [user, channel, room] = [unique("u"), unique("secret."), unique("room.")];
    const client = connect(t, n2, { user });
    await client.id();
    const recover_since = await publish(n1, channel, 1);
    await publish(n1, channel, 2, 3);
    const override = { presence: { value: true }, force_push_join_leave: { value: true } };
    await cent.subscribe({ user, channel, recover_since, override, info: "guest" });
    await client.receives([2, 3]);
    assertHas((await client.event("join")).info, { user, chanInfo: "guest" });
    await cent.subscribe({ user, channel: room, override: { presence: { value: false } } });
    assert.deepEqual((await client.sdk.presence(room)).clients, {});
  });

  it("unsubscribe ends a client's own subscription with 2000", async (t) => {
    const [user, channel] = [unique("u"), unique()];
    const reader = await connect(t, n2, { user }).subscribe(channel);
    await cent.unsubscribe({ user, channel });
    assertHas(await reader.event("unsubscribed"), { code: 2000 });
  });

  it("disconnect closes with 3503 or the given code, and spares the whitelist", async (t) => {
    const user = unique("u");
    const [banned, closed] = [connect(t, n1, { user }), connect(t, n2, { user, format: "protobuf" })];
    const spared = await login(t, n3, sign({ sub: user }));
    await closed.id();
    await cent.disconnect({ user, client: await banned.id(), disconnect: { code: 4501, reason: "banned" } });
    assertHas(await banned.event("disconnected"), { code: 4501, reason: "banned" });
    await cent.disconnect({ user, whitelist: [spared.reply.client] });
    assertHas(await closed.event("disconnected"), { code: 3503 });
    await spared.result("subscribe", { channel: unique() });
  });
}
