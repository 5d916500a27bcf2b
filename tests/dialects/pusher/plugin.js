// The plugin `resume(pusher)`, with the stock pusher-js.

import assert from "node:assert/strict";
import { once } from "node:events";
import { it } from "node:test";
import { WebSocketServer } from "ws";
import { resume } from "../../../clients/js/src/pusher.js";
import { Balancer } from "../../clients/lib/balancer.mjs";
import { balance, Inbox, range } from "../harness.js";
import { createTopic } from "../operator.js";
import { assertHas } from "../outcomes.js";
import { backend, connect, connectRaw, Events, named, SUCCEEDED } from "./app.js";

export function plugin({ nodes: [n1, n2], edge }) {
  const server = backend(n1);
  const send = (channel, ...numbers) => server.triggerBatch(numbers.map((data) => ({ channel, name: "n", data })));
  const resuming = (t, target = edge) => connect(t, target, { resumes: true, member: { user_id: "hana" }, user: { id: "hana" } });

  for (const prefix of ["", "private-", "private-encrypted-", "presence-", "cache-"]) {
    it(`resumes ${prefix}missed from before and after its first event`, async (t) => {
      const name = `${prefix}missed`;
      const [before, after] = [resuming(t), resuming(t, n2)];
      const readers = await Promise.all([before.subscribe(name), after.subscribe(name)]);
      await before.offline(() => send(name, 1, 2));
      for (const reader of readers) await reader.through(2);
      await before.offline(() => after.offline(() => send(name, 3, 4)));
      await send(name, 5);
      for (const reader of readers) {
        assert.deepEqual(await reader.through(5), range(1, 5));
        assert.ok(!reader.all.some(named("pusher:gap")));
      }
    });
  }

  it("resumes a user's channel after the connection is cut", async (t) => {
    const balancer = await balance(t, [edge]);
    const user = await resuming(t, balancer).signIn();
    balancer.cut();
    for (const n of [1, 2]) await server.sendToUser("hana", "n", n);
    assert.deepEqual(await user.through(2), [1, 2]);
  });

  it("continues at the head without the plugin, which a node serves as one file", async (t) => {
    const source = await (await fetch(`${edge.url}/v1/client/pusher.js`)).text();
    const served = await import(`data:text/javascript,${encodeURIComponent(source)}`);
    const [stock, extended] = [connect(t, edge), connect(t, edge)];
    resume(served.resume(extended.pusher));
    const readers = await Promise.all([stock.subscribe("stock"), extended.subscribe("stock")]);
    await stock.offline(() => extended.offline(() => send("stock", 1)));
    await readers[0].take("pusher:subscription_succeeded");
    await send("stock", 2);
    assert.deepEqual(await Promise.all(readers.map((reader) => reader.through(2))), [[2], [1, 2]]);
    assert.throws(() => resume({ connector: {} }), /Echo\.connector\.pusher/);
  });

  it("does not repeat the cached event", async (t) => {
    await send("cache-seen", 1, 2);
    const client = resuming(t);
    const reader = await client.subscribe("cache-seen");
    await reader.through(2);
    await client.offline(() => {});
    await reader.take("pusher:subscription_succeeded");
    await client.offline(() => send("cache-seen", 3, 4));
    assert.deepEqual(await reader.through(4), [2, 3, 4]);
    assert.ok(!reader.all.some(named("pusher:cache_miss")));
  });

  it("keeps count across events that are left out or not counted", async (t) => {
    const name = "private-count";
    const client = resuming(t);
    const [reader, peer] = await Promise.all([client.subscribe(name), connect(t, n2).subscribe(name)]);
    const { socket_id } = client.pusher.connection;
    peer.source.trigger("client-n", 1);
    await reader.through(1);
    await server.trigger(name, "n", "own", { socket_id });
    await server.trigger(name, "client-from-backend", 2);
    // A native publisher must not be able to move the position.
    await n1.publish({ topic: `pusher.shop.${name}`, tags: { "pusher.event": "pusher_internal:position" }, data: { position: "1-1" } });
    await send(name, 3);
    await reader.through(3);
    for (const n of [4, 5]) {
      await client.offline(async () => {
        await server.trigger(name, "n", "own", { socket_id });
        await send(name, n);
      });
      assert.deepEqual((await reader.through(n)).filter((data) => !data.position), range(1, n));
    }
  });

  it("resumes in the middle of a batch, when a handler disconnects", async (t) => {
    const client = resuming(t);
    const reader = await client.subscribe("interrupted");
    reader.source.bind("n", (n) => n % 3 === 0 && client.offline(() => {}));
    await send("interrupted", ...range(1, 40));
    assert.deepEqual(await reader.through(40), range(1, 40));
  });

  it("forgets a channel that was unsubscribed while offline", async (t) => {
    const client = resuming(t);
    await client.subscribe("forgotten");
    let subscribed;
    await client.offline(async () => {
      client.pusher.unsubscribe("forgotten");
      await send("forgotten", 1);
      subscribed = client.subscribe("forgotten");
    });
    const reader = await subscribed;
    await send("forgotten", 2);
    assert.deepEqual(await reader.through(2), [2]);
  });

  it("resumes a subscription that was cancelled and reinstated, as React's strict mode does", async (t) => {
    const client = resuming(t);
    await client.reaches("connected");
    client.pusher.subscribe("reinstated");
    client.pusher.unsubscribe("reinstated");
    const reader = await client.subscribe("reinstated");
    await client.offline(() => send("reinstated", 1));
    assert.deepEqual(await reader.through(1), [1]);
  });

  for (const name of ["short", "private-encrypted-short"]) {
    it(`reports what ${name} no longer retains, and delivers the rest`, async (t) => {
      await createTopic(n1, `pusher.shop.${name}`, { retain_count: 3 });
      const balancer = await Balancer.start([n2.host]);
      t.after(() => balancer.stop());
      const client = resuming(t, balancer.server.address());
      const reader = await client.subscribe(name);
      // The client returns to another node, because the first may still have the events in its cache.
      balancer.edges = [edge.host];
      await client.offline(() => send(name, ...range(1, 10)));
      assertHas((await reader.next(({ event }) => event === "pusher:gap" || event === "n")).data, { topic: name, reason: "trimmed", missed: 7 });
      await reader.through(10);
      await client.offline(() => send(name, 11));
      assert.deepEqual(await reader.through(11), range(8, 11));
      assert.equal(reader.all.filter(named("pusher:gap")).length, 1);
    });
  }

  it("keeps count across a deleted message and a deleted topic", async (t) => {
    const topic = "pusher.shop.deleted";
    const client = resuming(t);
    const reader = await client.subscribe("deleted");
    await client.offline(async () => {
      const [, position] = await n1.publish(...[1, "removed", 2].map((data) => ({ topic, data })));
      await edge.call("messages", { topic, position }, { method: "DELETE" });
    });
    await reader.through(2);
    await client.offline(() => send("deleted", 3));
    await reader.through(3);
    await n1.call("topics", { topic }, { method: "DELETE" });
    await send("deleted", 4);
    await reader.through(4);
    await client.offline(() => send("deleted", 5));
    assert.deepEqual(await reader.through(5), range(1, 5));
  });

  it("checks the signature before a replay, and reports a position of another cluster", async (t) => {
    await send("private-replay", 1);
    const raw = await connectRaw(t, n2);
    const fanfare = { from: "1-5" };
    assert.equal((await raw.subscribe("private-replay", { fanfare })).data.status, 401);
    await raw.subscribe("private-replay", { fanfare, auth: raw.sign("private-replay") });
    assert.equal(JSON.parse((await raw.next(named("pusher:gap"))).data).topic, "private-replay");
  });

  it("sends its last 8 socket ids, and drops its position on a server that sends none", async (t) => {
    const mock = new WebSocketServer({ host: "127.0.0.1", port: 0 });
    t.after(() => mock.close());
    await once(mock, "listening");
    const requests = new Inbox();
    mock.on("connection", async (socket) => {
      const n = requests.all.length + 1;
      const push = (event, data) => socket.send(JSON.stringify({ event, channel: "moved", data }));
      push("pusher:connection_established", { socket_id: `1.${n}`, activity_timeout: 30 });
      requests.push(JSON.parse((await once(socket, "message"))[0]).data.fanfare);
      push(SUCCEEDED, {});
      if (n <= 10) push("pusher_internal:position", { position: `18446744073709551615-${n - 1}` });
      push("n", n);
      if (n < 12) socket.close(4200);
    });
    await new Events(resuming(t, mock.address()).pusher.subscribe("moved")).through(12);
    assert.deepEqual(requests.all.slice(10), [{ from: "18446744073709551615-10", was: range(3, 10).map((n) => `1.${n}`) }, {}]);
  });
}
