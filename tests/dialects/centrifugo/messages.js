// Publishing, delivery and history, and the commands as they are on the wire.

import assert from "node:assert/strict";
import { it } from "node:test";
import { metrics, range, rawSocket, until } from "../harness.js";
import { createTopic, findSession } from "../operator.js";
import { assertHas } from "../outcomes.js";
import { api, call, connect, endpoint, login, open, plain, post, publish, sign, stored, unique } from "./client.js";

export function messages(cluster, format) {
  const [n1, n2, n3, edge] = cluster.nodes;

  it("a client's message reaches every node, with its author", async (t) => {
    const channel = unique();
    const readers = await Promise.all(cluster.nodes.map((node) => connect(t, node, { format }).subscribe(channel)));
    const ben = connect(t, edge, { format, token: sign({ sub: "ben", info: { name: "Ben" } }) });
    const data = { text: "grüß dich\n\"👋\"" };
    await ben.publish(channel, data);
    for (const reader of readers) {
      assertHas(reader.reply, { recoverable: true, positioned: true, wasRecovering: false, recovered: false });
      const publication = await reader.event("publication");
      assertHas(publication, { data, offset: 1 });
      assertHas(publication.info, { user: "ben", client: await ben.id(), connInfo: { name: "Ben" } });
      assert.deepEqual(publication.tags ?? {}, {});
    }
    assertHas((await stored(n1, channel))[0], { data, by: "ben", content_type: "application/json" });
  });

  it("native JSON, text and bytes arrive, with the event name as a tag", async (t) => {
    const topic = unique();
    const reader = await connect(t, n2, { format }).subscribe(topic);
    await n1.publish({ topic, data: { home: 2 }, event: "score", tags: { lang: "en" } });
    assertHas(await reader.event("publication"), { data: { home: 2 }, tags: { event: "score", lang: "en" } });
    await n1.publish({ topic, data: "two\nlines" });
    await n1.publish({ topic, data_base64: "/wAK" });
    await n1.publish({ topic, data_base64: btoa("[\r\n1\n]\n"), content_type: "application/json" });
    await post(n1, "publish", JSON.stringify({ channel: topic, data: [2] }, null, 2));
    const others = format === "json" ? ["two\nlines", "/wAK"] : [Buffer.from("two\nlines"), Buffer.from([255, 0, 10])];
    await reader.receives([{ home: 2 }, ...others, [1], [2]]);
  });

  it("history is read forwards, backwards and from a position", async (t) => {
    const channel = unique();
    const { sdk } = await connect(t, edge, { format }).subscribe(channel);
    const empty = await sdk.history({ limit: -1 });
    assertHas(empty, { publications: [], offset: 0 });
    const { epoch } = await publish(n1, channel, ...range(1, 5));
    for (const [options, expected] of [
      [{}, []],
      [{ limit: -1 }, range(1, 5)],
      [{ limit: 2 }, [1, 2]],
      [{ limit: 2, reverse: true }, [5, 4]],
      [{ limit: 2, since: { epoch, offset: 2 } }, [3, 4]],
      [{ limit: -1, since: { epoch, offset: 5 } }, []],
      [{ limit: -1, since: { epoch, offset: 3 }, reverse: true }, [2, 1]],
      [{ limit: -1, since: { epoch, offset: 1 }, reverse: true }, []],
      [{ limit: -1, since: { epoch: empty.epoch, offset: 0 } }, range(1, 5)],
    ]) {
      const page = plain(await sdk.history(options));
      assertHas(page, { epoch, offset: 5 });
      assert.deepEqual(page.publications.map(({ data, offset }) => [data, offset]), expected.map((n) => [n, n]), JSON.stringify(options));
    }
    for (const other of ["1", "xyz"]) {
      for (const reverse of [false, true]) await assert.rejects(sdk.history({ limit: 1, reverse, since: { epoch: other, offset: 2 } }), { code: 112 });
    }
  });

  it("a payload may have 64 KiB, and a larger one does not end the connection", async (t) => {
    const channel = unique();
    const client = connect(t, n3, { format });
    const reader = await client.subscribe(channel);
    const largest = "x".repeat(65_536 - 2);
    await assert.rejects(client.publish(channel, `${largest}x`), { code: 107 });
    await client.publish(channel, largest);
    await reader.receives([largest]);
    assert.equal(client.named("connected").length, 1);
  });

  it("the rule max_payload allows larger payloads from backends and clients", async (t) => {
    const channel = unique();
    await cluster.cli("topic", "set", channel, "--max-payload", "1MiB", "--retain-bytes", "4MiB");
    const client = connect(t, n3, { format });
    const reader = await client.subscribe(channel);
    const large = ["a", "b"].map((letter) => letter.repeat(1_000_000));
    await until("the rule", async () => (await call(n3, "publish", { channel, data: large[0], idempotency_key: "a" })).result);
    await client.publish(channel, large[1]);
    await reader.receives(large);
  });

  it("RPC, tag filters and maps are refused, and delta compression is declined", async (t) => {
    const client = connect(t, n1, { format });
    await assert.rejects(client.sdk.rpc("sum", Buffer.from("1")), { code: 104 });
    assert.equal(await client.refusal(unique(), { tagsFilter: { key: "lang", cmp: "eq", val: "en" } }), 108);
    for (const create of ["newMapSubscription", "newSharedPollSubscription"]) {
      const subscription = client.sdk[create](unique());
      let code;
      subscription.on("unsubscribed", (context) => { code = context.code; }).subscribe();
      assert.equal(await until(`the refusal of ${create}`, () => code), 108);
    }
    const channel = unique();
    const reader = await client.subscribe(channel, { delta: "fossil" });
    await publish(n2, channel, { n: 1 }, { n: 2 });
    await reader.receives([{ n: 1 }, { n: 2 }]);
  });
}

export function commands(cluster) {
  const [n1, n2, n3, edge] = cluster.nodes;
  const lines = (...all) => all.map((command, index) => JSON.stringify({ id: index + 1, ...command })).join("\n");

  it("the commands of one message run in order, and unknown members are ignored", async (t) => {
    const channel = unique();
    const raw = await open(t, n1, { protocols: "centrifuge-json" });
    const subscribe = { channel, flag: 1, unknown: [] };
    const hello = { connect: { token: sign({ sub: "anna" }), unknown: 1 }, unknown: {} };
    const publishes = range(1, 20).map((data) => ({ publish: { channel, data } }));
    raw.socket.send(lines(hello, { subscribe }, { unsubscribe: { channel } }, { subscribe }, ...publishes));
    await raw.next(({ push }) => push?.pub.offset === 20);
    assertHas(raw.all[0].connect, { ping: 15, pong: true });
    assert.ok(raw.all[0].connect.client && raw.all[0].connect.version && !raw.all[0].connect.expires);
    assert.deepEqual(raw.all.filter(({ error }) => error), []);
    assert.deepEqual(raw.all.flatMap(({ push }) => push?.pub.data ?? []), range(1, 20));
    assert.ok(raw.all.slice(0, raw.all.findIndex(({ push }) => push)).some(({ id }) => id === 4));
  });

  it("the commands after a failed connect get no reply", async (t) => {
    const raw = await open(t, n1);
    raw.socket.send(lines({ connect: { token: "wrong" } }, { subscribe: { channel: "public.news" } }));
    assert.equal(await raw.closed(), 3500);
    assert.deepEqual(raw.all, []);
  });

  it("a second subscribe is 105, unsubscribe ends the pushes, and send has no reply", async (t) => {
    const [channel, other] = [unique(), unique()];
    const raw = await login(t, n2);
    await raw.result("subscribe", { channel });
    await raw.result("subscribe", { channel: other });
    assertHas((await raw.call("subscribe", { channel })).error, { code: 105 });
    await publish(n1, channel, 1);
    assertHas(await raw.pushed("pub"), { data: 1 });
    raw.send({ send: { data: {} } });
    // The Java SDK gives `send` an id.
    raw.send({ id: 99, send: { data: {} } });
    assert.deepEqual(await raw.result("unsubscribe", { channel }), {});
    assert.deepEqual(await raw.result("unsubscribe", { channel }), {});
    await publish(n1, channel, 2);
    await publish(n1, other, 3);
    assertHas(await raw.pushed("pub"), { data: 3 });
    assert.ok(!raw.all.some(({ id }) => id === 99));
  });

  it("a Protobuf payload that is not JSON is stored as bytes", async (t) => {
    const channel = unique();
    await connect(t, n3, { format: "protobuf" }).sdk.publish(channel, Buffer.from([255, 0, 10]));
    assertHas((await stored(n1, channel))[0], { data_base64: "/wAK" });
  });

  it("an empty Protobuf result is encoded, which the Dart SDK requires", async (t) => {
    const raw = await rawSocket(t, `${endpoint(n1)}?format=protobuf`, { decode: (data) => [data.toString("hex")] });
    // The commands are {id: 1, connect: {}} and {id: 2, unsubscribe: {channel: "a"}}.
    raw.socket.send(Buffer.from("0408012200" + "07080232030a0161", "hex"));
    await raw.next((replies) => replies.endsWith("0408023a00"));
  });

  it("a channel that is not a topic name is 107", async (t) => {
    const raw = await login(t, n3);
    for (const channel of ["", "%24chat", "chat.*", "chat.>", "chat..a", "chat.a b", "chat.\n", `chat.${"x".repeat(1000)}`]) {
      for (const method of ["subscribe", "publish", "history", "presence"]) {
        assert.equal((await raw.call(method, { channel, data: 1 })).error?.code, 107, `${method} ${channel}`);
      }
    }
  });

  it("a connection may have 100 channels, also with presence", async (t) => {
    const prefix = unique("room.loud.");
    const client = connect(t, edge);
    const [first] = await Promise.all(range(1, 100).map((n) => client.subscribe(`${prefix}.${n}`)));
    assert.equal(await client.refusal(`${prefix}.101`), 106);
    first.sdk.unsubscribe();
    await client.subscribe(`${prefix}.101`);
  });

  it("history and recovery keep each WebSocket message under 1 MiB", async (t) => {
    const channel = unique();
    await createTopic(n1, channel, { class: "ephemeral" });
    // A control character takes six bytes in JSON.
    await n1.publish(...range(1, 8).map(() => ({ topic: channel, data: "\x01".repeat(30_000) })));
    const raw = await login(t, n2);
    const { epoch, publications } = await raw.result("history", { channel, limit: -1 });
    assert.equal(publications[0].offset, 1);
    assertHas(await raw.result("subscribe", { channel, recover: true, epoch, offset: 0 }), { recovered: true });
    for (const offset of range(1, 8)) assertHas(await raw.pushed("pub"), { offset });
  });

  it("recovery is limited only by retention, and history to 1,000 messages", async (t) => {
    const channel = unique();
    await createTopic(n1, channel, { retain_count: 2000 });
    for (const first of [1, 401, 801]) await n1.publish(...range(first, first + 399).map((data) => ({ topic: channel, data })));
    const { epoch, publications } = await api(n2, "history", { channel, limit: -1 });
    assert.deepEqual(publications.map(({ offset }) => offset), range(1, 1000));
    const reader = await connect(t, edge).subscribe(channel, { since: { epoch, offset: 0 } });
    await reader.event("publication", ({ offset }) => offset === 1200);
    assert.deepEqual(reader.named("publication").map(({ offset }) => offset), range(1, 1200));
  });

  it("a connection is in the sessions, the trace and the metrics", async (t) => {
    const [user, channel] = [unique("u"), unique()];
    const client = connect(t, edge, { user });
    await client.subscribe(channel);
    assert.equal(await client.refusal("secret.plans"), 103);
    assert.equal(await client.refusal("$plans", { token: "wrong" }), 103);
    const session = await findSession(n1, { topic: channel });
    assertHas(session, { subject: user, transport: "centrifugo" });
    assert.match(await metrics(edge), /transport="centrifugo"\} [1-9]/);
    client.sdk.disconnect();
    const trace = await until("the end of the trace", async () => {
      const [{ events }] = await n1.call("trace", { subject: user });
      return events.at(-1)?.kind === "disconnected" && events;
    });
    assert.ok(trace.every(({ transport }) => transport === "centrifugo"));
    assertHas(trace[0], { kind: "connected" });
    assertHas(trace.find(({ kind }) => kind === "subscribed"), { topic: channel });
    for (const topic of ["secret.plans", "%24plans"]) assertHas(trace.find((event) => event.topic === topic), { kind: "refused" });
    assertHas(trace.at(-1), { code: "client" });
  });
}
