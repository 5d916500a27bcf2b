// What each credential may reach, and what happens to bad, expired and revoked ones.

import assert from "node:assert/strict";
import { it } from "node:test";
import { BACKEND, SECRET, token, until } from "../harness.js";
import { assertHas } from "../outcomes.js";
import { API_KEY, FORMATS, api, call, connect, inSeconds, login, open, post, publish, sign, stored, unique } from "./client.js";

/** Asserts that every command for the channel is denied. */
async function denied(client, channel) {
  assert.equal(await client.refusal(channel), 103, channel);
  await assert.rejects(client.publish(channel, 1), { code: 103 }, channel);
  for (const method of ["history", "presence", "presenceStats"]) await assert.rejects(client.sdk[method](channel), { code: 103 }, `${method} ${channel}`);
}

export function credentials(cluster) {
  const [n1, n2, n3, edge] = cluster.nodes;
  const sub = "anna";

  it("a Centrifugo token gets auth.user, whatever grants it claims", async (t) => {
    for (const algorithm of ["HS256", "HS384", "HS512"]) {
      const claims = { sub, fanfare: { admin: true, subscribe: [">"], publish: [">"] } };
      const client = connect(t, n1, { token: sign(claims, undefined, { algorithm, noTimestamp: true }) });
      await client.subscribe("user.anna.inbox");
      await assert.rejects(client.publish("user.anna.inbox", 1), { code: 103 });
      for (const channel of ["user.ben.inbox", "pusher.app.private-a", "mercure.updates"]) await denied(client, channel);
    }
    await denied(connect(t, n1, { user: "*" }), "user.anna.inbox");
  });

  it("a native token gets its own grants", async (t) => {
    const client = connect(t, edge, { token: token(sub, { subscribe: ["orders.*"], history: ["archive"] }) });
    await client.subscribe("orders.7");
    await client.sdk.history("archive");
    assert.equal(await client.refusal("archive"), 103);
    await denied(client, unique());
  });

  it("a client without a token or a user is anonymous", async (t) => {
    for (const credential of ["", sign({ sub: "" }), sign({})]) {
      const client = connect(t, n2, { token: credential });
      await client.subscribe("public.news");
      for (const channel of ["user.anna.inbox", "public.news#anna", "public.news#"]) await denied(client, channel);
      await client.subscribe("$guests", { token: sign({ channel: "$guests" }) });
    }
    await denied(connect(t, n2, { token: "" }), unique());
  });

  it("a bad connection token closes with 3500", async (t) => {
    const bad = {
      "not a token": "wrong",
      "another secret": sign({ sub }, "another"),
      "another secret, and expired": sign({ sub, exp: 1 }, "another"),
      "no signature": sign({ sub }, null, { algorithm: "none" }),
      "not valid yet": sign({ sub, nbf: inSeconds(3600) }),
      "a subscription token": sign({ sub, channel: "chat.a" }),
      "a native subscription token": sign({ sub, channel: "chat.a", exp: inSeconds(3600) }, SECRET),
      "a native token without exp": sign({ sub }, SECRET),
      "the API key": API_KEY,
    };
    for (const [what, credential] of Object.entries(bad)) {
      for (const format of FORMATS) {
        const { code } = await connect(t, n3, { format, token: credential }).next(({ event }) => event.endsWith("connected"));
        assert.equal(code, 3500, what);
      }
    }
  });

  it("Centrifugo's credentials are not valid on native routes", async () => {
    for (const credential of [sign({ sub, exp: inSeconds(3600) }), API_KEY]) {
      assert.equal((await n1.fetch(credential, "history", { topic: "chat.a" })).status, 401);
    }
  });

  it("a subscription token with a native signature does not get auth.user", async () => {
    const issue = (claims) => sign({ sub, exp: inSeconds(3600), ...claims }, SECRET);
    const status = async (claims) => (await n1.fetch(issue(claims), "history", { topic: "chat.a" })).status;
    const channel = "secret.plans";
    assert.equal(await status({ channel }), 401);
    assert.equal((await post(n1, "history", { channel: "chat.a" }, { "X-API-Key": issue({ channel }) })).status, 401);
    for (const claims of [{}, { channel, fanfare: { subscribe: ["chat.a"] } }]) assert.equal(await status(claims), 200);
  });

  it("a subscription token of either key allows only its channel and that channel's history", async (t) => {
    for (const secret of [undefined, SECRET]) {
      const channel = unique("secret.");
      const client = connect(t, edge);
      await denied(client, channel);
      const reader = await client.subscribe(channel, { token: sign({ sub, channel, exp: inSeconds(3600) }, secret) });
      await publish(n1, channel, 1);
      await reader.receives([1]);
      assertHas((await reader.sdk.history({ limit: 1 })).publications[0], { data: 1 });
      await assert.rejects(client.publish(channel, 2), { code: 103 });
      await denied(client, `${channel}.more`);
      assert.equal(await client.refusal("secret.>", { token: sign({ sub, channel: "secret.>" }) }), 107);
      client.sdk.removeSubscription(reader.sdk);
      await denied(client, channel);
    }
  });

  it("a forged subscription token is 103, and one for another user or channel closes with 3500", async (t) => {
    const channel = unique();
    for (const forged of ["wrong", sign({ sub, channel }, "another"), sign({ sub, channel }, null, { algorithm: "none" })]) {
      assert.equal(await connect(t, n1).refusal(channel, { token: forged }), 103);
    }
    for (const claims of [{ sub: "ben", channel }, { channel }, { sub, channel: "chat.other" }]) {
      const client = connect(t, n1);
      client.request(channel, { token: sign(claims) });
      assertHas(await client.event("disconnected"), { code: 3500 });
    }
  });

  it("a refresh cannot change the user or the channel", async (t) => {
    const [channel, exp] = [unique("secret."), inSeconds(3600)];
    for (const command of [
      { refresh: { token: sign({ sub: "ben", exp }) } },
      { refresh: { token: sign({ sub, exp }, "another") } },
      { refresh: { token: sign({ sub, exp, channel }) } },
      { sub_refresh: { channel, token: sign({ sub, exp, channel: "chat.other" }) } },
      { sub_refresh: { channel, token: sign({ sub: "ben", exp, channel }) } },
    ]) {
      const raw = await login(t, n2, sign({ sub, exp }));
      await raw.result("subscribe", { channel, token: sign({ sub, exp, channel }) });
      raw.send({ id: 99, ...command });
      assert.equal(await raw.closed(), 3500);
    }
  });

  it("a refresh with fewer grants ends the subscriptions that it does not allow", async (t) => {
    const raw = await login(t, n2, token(sub, { subscribe: ["orders.*"] }));
    await raw.result("subscribe", { channel: "orders.7" });
    await raw.result("refresh", { token: token(sub, { subscribe: ["orders.8"] }) });
    await raw.pushed("unsubscribe");
    assertHas((await raw.call("history", { channel: "orders.7" })).error, { code: 103 });
  });

  it("connect.subs grants nothing", async (t) => {
    const raw = await open(t, n3);
    const { subs = {} } = await raw.result("connect", { token: sign({ sub }), subs: { "secret.plans": { recover: true }, $plans: {} } });
    assert.deepEqual(subs, {});
  });

  it("a channel that begins with $ needs a token, and is no system topic", async (t) => {
    const room = unique("room.");
    const channel = `$members.${room}`;
    const client = connect(t, n1, { token: BACKEND });
    assert.equal(await client.refusal(channel), 103);
    await assert.rejects(client.sdk.history(channel), { code: 103 });
    const reader = await client.subscribe(channel, { token: sign({ sub: "backend", channel }) });
    await connect(t, n2).subscribe(room);
    await publish(n3, channel, 1);
    await reader.receives([1]);
    assertHas((await stored(n1, `%24members.${room}`))[0], { data: 1 });
  });

  it("a user channel is only for its users, whatever the patterns say", async (t) => {
    for (const channel of ["secret.dialog#anna,ben", "chat.dialog#anna,ben"]) {
      const readers = await Promise.all(["anna", "ben"].map((user) => connect(t, n2, { user }).subscribe(channel)));
      await publish(n1, channel, 1);
      for (const reader of readers) await reader.receives([1]);
      for (const credential of [sign({ sub: "ann" }), sign({ sub: "anna,ben" }), BACKEND]) await denied(connect(t, n2, { token: credential }), channel);
    }
  });

  it("revoking a user ends both kinds of token with 3500, and a new token recovers", async (t) => {
    const user = unique("u");
    const tokens = [sign({ sub: user }), sign({ sub: user }, undefined, { noTimestamp: true }), token(user)];
    const channel = unique();
    const clients = tokens.map((each) => connect(t, edge, { token: each }));
    const [reader] = await Promise.all(clients.map((client) => client.subscribe(channel)));
    const permit = sign({ sub: user, channel: "secret.plans" });
    const [revocation] = await n1.call("revoke", {}, { method: "POST", body: JSON.stringify({ subject: user }) });
    for (const client of clients) {
      assertHas(await client.event("disconnected"), { code: 3500 });
      client.sdk.connect();
      assertHas(await client.event("disconnected"), { code: 3500 });
      assert.equal(client.named("connected").length, 1);
    }
    await publish(n1, channel, 1);
    await until("a later issue time", () => inSeconds(0) * 1000 > revocation.revoked_ms);
    clients[0].sdk.setToken(sign({ sub: user }));
    clients[0].sdk.connect();
    await reader.receives([1]);
    const renewed = await clients[0].subscribe("secret.plans", { token: permit, getToken: async () => sign({ sub: user, channel: "secret.plans" }) });
    await renewed.event("error", ({ error }) => error.code === 109);
  });

  it("revoking a tenant ends the connections with its grants, and refuses its subscription tokens", async (t) => {
    await cluster.cli("quota", "set", "tenant.*.>");
    const [user, channel] = [unique("u"), "tenant.a.chat"];
    const [member, guest] = [token(user, { subscribe: ["tenant.a.>"] }), sign({ sub: user })].map((each) => connect(t, edge, { token: each }));
    const permit = sign({ sub: user, channel });
    const [, visit] = await Promise.all([member.subscribe(channel), guest.subscribe(channel, { token: permit })]);
    await cluster.cli("token", "revoke", "--tenant", "tenant.a");
    assertHas(await member.event("disconnected"), { code: 3500 });
    await visit.next(({ event }) => event === "error" || event === "unsubscribed");
    assert.deepEqual(guest.named("disconnected"), []);
  });

  it("the server API refuses a bad key with 401", async () => {
    const keys = ["", "wrong", API_KEY.slice(0, -1), sign({ sub }), token(sub, { admin: true }, -3600)];
    for (const headers of [{}, { Authorization: "apikey wrong" }, ...keys.map((key) => ({ "X-API-Key": key }))]) {
      assert.equal((await post(n1, "history", { channel: "public.news" }, headers)).status, 401, JSON.stringify(headers));
    }
    assert.equal((await post(n1, "info", {}, { Authorization: `apikey ${API_KEY}` })).status, 200);
  });

  it("a native key or token has only its grants in the server API", async () => {
    const key = (await cluster.cli("token", "key", "create", "billing", "--publish", "bills.>")).trim();
    await until("the node to know the key", async () => (await post(n2, "info", {}, { "X-API-Key": key })).ok);
    const params = { channel: "secret.bills", data: 1, user: "nobody" };
    for (const credential of [key, token(sub, { publish: ["bills.>"] })]) {
      await api(n2, "publish", { channel: "bills.7", data: 1 }, credential);
      const methods = "publish history presence presence_stats subscribe unsubscribe disconnect refresh channels info history_remove".split(" ");
      for (const method of methods) assert.equal((await call(n2, method, params, credential)).error?.code, 103, method);
      const { replies } = await call(n2, "batch", { commands: methods.map((method) => ({ [method]: params })) }, credential);
      assert.deepEqual(replies.map(({ error }) => error?.code), methods.map(() => 103));
      const { responses } = await api(n2, "broadcast", { channels: ["bills.7", params.channel], data: 1 }, credential);
      assert.deepEqual(responses.map(({ error }) => error?.code), [undefined, 103]);
    }
    assert.deepEqual(await stored(n1, params.channel), []);
    assert.ok((await api(n2, "info", {}, token("operator", { admin: true }))).nodes.length);
  });
}

export function expiry(cluster) {
  const [n1, n2, n3, edge] = cluster.nodes;
  const sub = "anna";
  /** The lifetime of a short token, in seconds. It must still be valid when a busy node reads it. */
  const SHORT = 10;

  for (const [format, secret, kind] of [["json", undefined, "Centrifugo"], ["protobuf", SECRET, "native"]]) {
    const issue = (seconds, claims) => sign({ sub, iat: inSeconds(-120), exp: inSeconds(seconds), ...claims }, secret);

    it(`expire_at shortens the life of a ${kind} token`, async (t) => {
      const { reply } = await login(t, n1, issue(3600, { expire_at: inSeconds(600) }));
      assert.ok(reply.expires && reply.ttl <= 600, JSON.stringify(reply));
    });

    it(`an expired ${kind} token is 109, and the client fetches a new one`, async (t) => {
      const channel = unique("secret.");
      const client = connect(t, n1, { format, token: issue(-60), getToken: async () => issue(3600) });
      const reader = await client.subscribe(channel, { token: issue(-60, { channel }), getToken: async () => issue(3600, { channel }) });
      for (const each of [client, reader]) await each.event("error", ({ error }) => error.code === 109);
    });

    it(`${kind} tokens that are refreshed outlive one that closes with 3005`, async (t) => {
      const channel = unique("secret.");
      const client = connect(t, edge, { format, token: "", getToken: async () => issue(SHORT) });
      const reader = await client.subscribe(channel, { getToken: async () => issue(SHORT, { channel }) });
      const stale = await open(t, edge);
      const { expires, ttl } = await stale.result("connect", { token: issue(SHORT + 1) });
      assert.ok(expires && ttl > 0 && ttl <= SHORT + 1, `ttl ${ttl}`);
      assert.equal(await stale.closed(120_000), 3005);
      await publish(n1, channel, 1);
      await reader.receives([1]);
      assert.deepEqual([client.named("connected").length, reader.named("subscribed").length], [1, 1]);
    });
  }

  it("a subscription whose token is not refreshed ends with 2501", async (t) => {
    const channel = unique("secret.");
    const raw = await login(t, n2);
    assertHas(await raw.result("subscribe", { channel, token: sign({ sub, channel, exp: inSeconds(SHORT) }) }), { expires: true });
    assertHas((await raw.next(({ push }) => push, 120_000)).push.unsubscribe, { code: 2501 });
    assertHas((await raw.call("history", { channel })).error, { code: 103 });
    await raw.result("subscribe", { channel, token: sign({ sub, channel }) });
  });

  it("the server API extends and expires a connection", async (t) => {
    const user = unique("u");
    const extended = await login(t, n3, sign({ sub: user, exp: inSeconds(SHORT) }));
    const stale = await login(t, n3, sign({ sub: user, exp: inSeconds(SHORT + 1) }));
    await api(n3, "refresh", { user, client: extended.reply.client, expire_at: inSeconds(3600) });
    assert.equal(await stale.closed(120_000), 3005);
    await extended.result("subscribe", { channel: unique() });
    await api(n1, "refresh", { user, expired: true });
    assert.equal(await extended.closed(), 3005);
  });
}
