// The HTTP API, called by Pusher's SDK for Node.js.

import assert from "node:assert/strict";
import { it } from "node:test";
import { isDeepStrictEqual } from "node:util";
import { range, until } from "../harness.js";
import { backend, connect, connectRaw, COUNTED, query, STRICT } from "./app.js";

export function api({ nodes: [n1, n2, n3], edge }) {
  const server = backend(edge);

  it("publishes a full batch in order, and treats equal requests as two events", async (t) => {
    const reader = await connect(t, n1).subscribe("batch");
    const response = await server.triggerBatch(range(1, 100).map((data) => ({ channel: "batch", name: "n", data })));
    assert.deepEqual(await response.json(), {});
    for (const data of ["same", "same"]) assert.deepEqual(await (await server.trigger("batch", "n", data)).json(), {});
    await server.trigger([...range(1, 99).map((n) => `batch-${n}`), "batch"], "n", "end");
    assert.deepEqual(await reader.through("end"), [...range(1, 100), "same", "same", "end"]);
  });

  it("reports the channels, users and connections of all nodes", async (t) => {
    const counted = backend(edge, COUNTED);
    // A node that is slow to respond is left out of a result.
    const shows = async (request, expected) => {
      let actual;
      await until("the result", async () => isDeepStrictEqual((actual = await request()), expected)).catch((cause) => {
        throw new Error(`expected ${JSON.stringify(expected)}, got ${JSON.stringify(actual)}`, { cause });
      });
    };
    const get = (path, params) => () => query(counted, path, params);
    await shows(get("/channels"), { channels: {} });
    const clients = [[n1, "anna"], [n2, "anna"], [edge, "ben"]].map(([node, user_id]) => connect(t, node, { app: COUNTED, member: { user_id } }));
    await Promise.all(clients.flatMap((client) => [client.subscribe("presence-hall"), client.subscribe("a..b;c=@")]));

    await shows(get("/connections"), { connections: 3 });
    await shows(get("/channels"), { channels: { "presence-hall": {}, "a..b;c=@": {} } });
    await shows(get("/channels", { filter_by_prefix: "presence-", info: "user_count" }), { channels: { "presence-hall": { user_count: 2 } } });
    await shows(get("/channels", { filter_by_prefix: "a." }), { channels: { "a..b;c=@": {} } });
    await shows(get("/channels/presence-hall", { info: "user_count,subscription_count" }), { occupied: true, user_count: 2, subscription_count: 3 });
    await shows(get("/channels/a..b;c=@", { info: "subscription_count" }), { occupied: true, subscription_count: 3 });
    await shows(get("/channels/presence-hall"), { occupied: true, subscription_count: 3 });
    await shows(get("/channels/empty"), { occupied: false, subscription_count: 0 });
    await shows(get("/channels/presence-empty/users"), { users: [] });
    await shows(async () => (await query(counted, "/channels/presence-hall/users")).users.map(({ id }) => id).sort(), ["anna", "ben"]);

    const trigger = async () => (await counted.trigger(["presence-hall", "empty"], "n", 1, { info: "subscription_count" })).json();
    await shows(trigger, { channels: { "presence-hall": { subscription_count: 3 }, empty: { subscription_count: 0 } } });
    const batch = [{ channel: "empty" }, { channel: "presence-hall", info: "user_count" }].map((event) => ({ ...event, name: "n", data: "1" }));
    await shows(async () => (await counted.triggerBatch(batch)).json(), { batch: [{}, { user_count: 2 }] });

    for (const { pusher } of clients) pusher.disconnect();
    await shows(get("/channels"), { channels: {} });
    await shows(get("/connections"), { connections: 0 });
  });

  it("returns the cached event", async () => {
    const cached = async () => (await query(server, "/channels/cache-api", { info: "cache" })).cache;
    assert.ok(!(await cached()));
    await server.trigger("cache-api", "n", '{"price": 1}');
    const { data, ttl } = await cached();
    assert.equal(data, '{"price": 1}');
    assert.ok(ttl > 0);
  });

  it("terminates a user's connections on all nodes, and no others", async (t) => {
    const [user, member, other] = await Promise.all([n1, edge, n1].map((node) => connectRaw(t, node)));
    const namesake = await connectRaw(t, n1, { app: STRICT, origin: "https://shop.example" });
    for (const raw of [user, namesake]) await raw.signIn('{"id":"gus@shop.example"}');
    await member.join("presence-banned", { user_id: "gus@shop.example" });
    await other.join("presence-banned", { user_id: "gus" });
    assert.deepEqual(await (await backend(n3).terminateUserConnections("gus@shop.example")).json(), {});
    for (const raw of [user, member]) assert.equal(await raw.closed(), 4009);
    for (const raw of [other, namesake]) await raw.ping();
  });

  it("refuses a malformed request with 400, and an oversized one with 413", async () => {
    const event = { channel: "refused", name: "n", data: "1" };
    for (const change of [
      ...[undefined, "", "pusher:error", "pusher_internal:position", "n".repeat(201)].map((name) => ({ name })),
      ...[undefined, [], range(1, 101).map(String)].map((channels) => ({ channel: undefined, channels })),
      { data: undefined },
      { socket_id: "not an id" },
    ]) {
      await assert.rejects(server.post({ path: "/events", body: { ...event, ...change } }), { status: 400 }, Object.entries(change).join());
    }
    await assert.rejects(server.post({ path: "/events", body: "text" }), { status: 400 });
    await assert.rejects(server.triggerBatch(Array(101).fill(event)), { status: 400 });
    await assert.rejects(server.get({ path: "/channels/private-x/users" }), { status: 400 });
    await assert.rejects(server.trigger("refused", "n", "x".repeat(65_537)), { status: 413 });
    await assert.rejects(server.triggerBatch([{ ...event, data: "x".repeat(65_537) }]), { status: 413 });
  });
}
