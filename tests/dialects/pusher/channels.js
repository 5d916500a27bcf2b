// Events on each kind of channel, client events, and how channels map to topics.

import assert from "node:assert/strict";
import { it } from "node:test";
import { range, until } from "../harness.js";
import { assertHas } from "../outcomes.js";
import { backend, connect, connectRaw, named, STRICT } from "./app.js";

export function channels({ nodes, edge }) {
  const [n1, n2] = nodes;
  const server = backend(n1);
  const stored = async (topic) => (await n1.call("poll", { topic, from: "earliest" }))[0].items;

  for (const prefix of ["", "private-", "private-encrypted-", "presence-"]) {
    const member = { user_id: "anna" };

    it(`delivers ${prefix}news from every node to every node, starting at the head`, async (t) => {
      const name = `${prefix}news`;
      await server.trigger(name, "n", "too early");
      const readers = await Promise.all(nodes.map((node) => connect(t, node, { member }).subscribe(name)));
      for (const [index, node] of nodes.entries()) await backend(node).trigger(name, "n", index + 1);
      for (const reader of readers) assert.deepEqual(await reader.through(4), [1, 2, 3, 4]);
    });

    it(`begins ${prefix}cache-price with a miss or the last event`, async (t) => {
      const name = `${prefix}cache-price`;
      const first = await connect(t, n2, { member }).subscribe(name);
      await first.take("pusher:cache_miss");
      for (const n of [1, 2]) await server.trigger(name, "n", n);
      const second = await connect(t, edge, { member }).subscribe(name);
      await server.trigger(name, "n", 3);
      assert.deepEqual(await first.through(3), [1, 2, 3]);
      assert.deepEqual(await second.through(3), [2, 3]);
      assert.equal(second.all[0].event, "pusher:subscription_succeeded");
      assert.ok(!second.all.some(named("pusher:cache_miss")));
    });
  }

  it("delivers data and event names byte for byte", async (t) => {
    const raw = await connectRaw(t, edge);
    await raw.subscribe("bytes");
    const payloads = [' { "b" : 1.0,\r\n "a": "\\u00e9\\/" }\n', '"quoted"', "12345678901234567890123", "null", "", "{no json", "é😀\u0000\u2028\\"];
    const names = ["App\\Events\\OrderShipped", "message", "error", "two words", "$gap", 'é"', "n".repeat(200)];
    const batch = payloads.map((data, index) => ({ channel: "bytes", name: names[index], data }));
    batch.push({ channel: "bytes", name: "largest", data: '"'.repeat(65_536) });
    await server.triggerBatch(batch);
    for (const { channel, name, data } of batch) assert.deepEqual(await raw.next(({ event }) => !event.startsWith("pusher")), { event: name, channel, data });
  });

  it("shares its topics with native clients", async (t) => {
    const topic = "pusher.shop.native";
    await server.trigger("native", "created", { id: 1 });
    await server.trigger("native", "message", "text");
    await server.trigger("native", "two words", 2);
    const [json, text, tagged] = await stored(topic);
    assertHas(json, { event: "created", data: { id: 1 } });
    assertHas(text, { event: undefined, data: "text" });
    assertHas(tagged, { event: undefined, tags: { "pusher.event": "two words" } });
    const reader = await connect(t, edge).subscribe("native");
    await n2.publish({ topic, event: "paid", data: { id: 2 } }, { topic, data: "hello", content_type: "text/plain" });
    assert.deepEqual(await reader.take("paid"), { id: 2 });
    assert.equal(await reader.take("message"), "hello");
  });

  it("gives each channel its own topic", async (t) => {
    const names = ["a.b", "a..b", "a...b", ".a.b", "a.b.", "A.b", ".", "..", "_-=@,.;", "n".repeat(200)];
    const client = connect(t, n2);
    const readers = await Promise.all(names.map((name) => client.subscribe(name)));
    await server.triggerBatch(names.map((channel) => ({ channel, name: "n", data: channel })));
    await server.trigger(names, "n", "end");
    for (const reader of readers) assert.deepEqual(await reader.through("end"), [reader.source.name, "end"]);
    assert.equal((await stored("pusher.shop.%2Ea.b")).length, 2);
  });

  it("leaves out the socket that the backend names", async (t) => {
    const sender = connect(t, edge);
    const [own, other] = await Promise.all([sender, connect(t, edge)].map((client) => client.subscribe("others")));
    const { socket_id } = sender.pusher.connection;
    await server.trigger("others", "n", 1, { socket_id });
    await server.triggerBatch([{ data: 2 }, { data: 3, socket_id }, { data: 4 }].map((event) => ({ channel: "others", name: "n", ...event })));
    assert.deepEqual(await own.through(4), [2, 4]);
    assert.deepEqual(await other.through(4), [1, 2, 3, 4]);
  });

  it("delivers once after a repeated subscribe, and nothing after an unsubscribe", async (t) => {
    const raw = await connectRaw(t, n2);
    await raw.subscribe("again");
    raw.send({ event: "pusher:unsubscribe", data: { channel: "again" } });
    await raw.ping();
    await server.trigger("again", "n", 1);
    raw.send({ event: "pusher:subscribe", data: { channel: "again" } });
    await raw.subscribe("again");
    for (const n of [2, 3]) await server.trigger("again", "n", n);
    for (const data of ["2", "3"]) assertHas(await raw.next(named("n")), { data });
  });

  it("counts the subscribers of all nodes", async (t) => {
    const first = await connect(t, n1).subscribe("audience");
    const shows = (reader, count) => until(`a count of ${count}`, () => reader.source.subscriptionCount === count);
    await shows(first, 1);
    const client = connect(t, edge);
    await shows(await client.subscribe("audience"), 2);
    await shows(first, 2);
    client.pusher.unsubscribe("audience");
    await shows(first, 1);
  });

  for (const [name, user_id] of [["private-cache-typing", undefined], ["presence-cache-typing", "7"]]) {
    it(`passes client events on ${name} to the others, and does not keep them`, async (t) => {
      const clients = [n1, n1, edge].map((node, index) => connect(t, node, { member: { user_id: 7 + index } }));
      const [sender, , remote] = await Promise.all(clients.map((client) => client.subscribe(name)));
      sender.source.trigger("client-is typing", { text: "é" });
      for (const { frames } of clients.slice(1)) assertHas(await frames.next(named("client-is typing")), { channel: name, data: { text: "é" }, user_id });
      remote.source.trigger("client-reply", "seen");
      assert.deepEqual(await sender.through("seen"), ["seen"]);
      const late = await connect(t, n2, { member: { user_id: "late" } }).subscribe(name);
      await late.take("pusher:cache_miss");
      sender.source.trigger("client-welcome", "hello");
      assert.deepEqual(await late.through("hello"), ["hello"]);
      assert.deepEqual(await stored(`pusher.shop.${name}`), []);
    });
  }

  it("passes on events of backends and clients that are as large as max_payload allows", async (t) => {
    const channel = "private-large";
    await n1.call("rules", { pattern: `pusher.shop.${channel}` }, { method: "PUT", body: JSON.stringify({ max_payload: "1MiB" }) });
    const [sender, reader] = await Promise.all([edge, n1].map((node) => connect(t, node).subscribe(channel)));
    const large = "x".repeat(1_000_000);
    await until("the rule", () => backend(edge).trigger(channel, "n", large).catch(() => false));
    assert.equal(await reader.take("n"), large);
    sender.source.trigger("client-n", large);
    assert.equal(await reader.take("client-n"), large);
  });

  it("refuses other client events with 4301", async (t) => {
    const channel = "private-guarded";
    const reader = await connect(t, n1).subscribe(channel);
    const raw = await connectRaw(t, n1);
    const refused = async (frame) => {
      raw.send({ event: "client-n", channel, data: {}, ...frame });
      assertHas((await raw.next(named("pusher:error"))).data, { code: 4301 }, Object.keys(frame).join());
    };
    await refused({});
    await raw.subscribe("unguarded");
    await raw.subscribe(channel, { auth: raw.sign(channel) });
    for (const frame of [{ channel: "unguarded" }, { event: "order-paid" }, { data: "x".repeat(66_000) }]) await refused(frame);
    raw.send({ event: "client-n", channel, data: "allowed" });
    assert.deepEqual(await reader.through("allowed"), ["allowed"]);
    for (const data of range(1, 60)) raw.send({ event: "client-n", channel, data });
    assert.equal((await raw.next(named("pusher:error"))).data.code, 4301);
    await raw.ping();
  });

  it("does not pass the first app's settings on to the others", async (t) => {
    const raw = await connectRaw(t, n1, { app: STRICT, origin: "https://shop.example" });
    await raw.signIn('{"id":"anna","watchlist":["anna"]}');
    await raw.subscribe("private-plain", { auth: raw.sign("private-plain") });
    raw.send({ event: "client-n", channel: "private-plain", data: {} });
    assert.equal((await raw.next(named("pusher:error"))).data.code, 4301);
    await backend(n2, STRICT).trigger("private-plain", "n", 1);
    await raw.next(named("n"));
    assert.deepEqual(raw.all.filter(({ event }) => /count|watchlist|position/.test(event)), []);
  });
}
