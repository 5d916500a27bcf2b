// Bad credentials of every kind, and the topics that good ones must not reach.

import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { it } from "node:test";
import jwt from "jsonwebtoken";
import { BACKEND } from "../harness.js";
import { assertHas } from "../outcomes.js";
import { backend, connect, connectRaw, Events, hmac, named, SHOP, STRICT, SUCCEEDED } from "./app.js";

function assertDenied({ event, data }, why) {
  assertHas({ event, ...data }, { event: "pusher:subscription_error", type: "AuthError", status: 401 }, why);
}

/** Publishes with a signature over `params` and `signed`. `sent` changes the request after that. Returns the status. */
async function publish(node, channel, { params, secret = SHOP.secret, signed = "POST\n/apps/shop/events", sent = {} } = {}) {
  const body = JSON.stringify({ channel, name: "n", data: "1" });
  const defaults = { auth_key: SHOP.key, auth_timestamp: secondsFromNow(0), auth_version: "1.0", body_md5: createHash("md5").update(body).digest("hex") };
  const pairs = (object) => Object.entries(object).filter(([, value]) => value !== undefined);
  const auth_signature = hmac(secret, `${signed}\n${pairs({ ...defaults, ...params }).map((pair) => pair.join("=")).sort().join("&")}`);
  const search = new URLSearchParams(pairs({ ...defaults, ...params, auth_signature, ...sent.params }).reverse());
  const response = await fetch(`${node.url}/apps/shop/events?${search}`, { method: "POST", body: body + (sent.suffix ?? ""), headers: sent.headers });
  await response.text();
  return response.status;
}

const secondsFromNow = (seconds) => Math.floor(Date.now() / 1000) + seconds;

export function credentials({ nodes: [n1, n2], edge, addEdge, cli }) {
  const server = backend(n1);

  it("refuses every bad channel signature, and keeps the connection", async (t) => {
    const raw = await connectRaw(t, edge);
    const id = raw.greeting.socket_id;
    await raw.signIn('{"id":"visitor"}');
    for (const name of ["private-x", "private-encrypted-x", "private-cache-x", "private-encrypted-cache-x", "presence-x", "presence-cache-x"]) {
      const bad = Object.entries({
        missing: undefined,
        empty: "",
        "only the key": `${SHOP.key}:`,
        "no key": raw.sign(name).split(":")[1],
        truncated: raw.sign(name).slice(0, -2),
        "not hex": `${SHOP.key}:${"é".repeat(32)}`,
        "another channel": raw.sign(`${name}y`),
        "another socket": server.authorizeChannel("1.2", name).auth,
        "another key": raw.sign(name).replace(SHOP.key, STRICT.key),
        "another secret": `${SHOP.key}:${hmac(STRICT.secret, `${id}:${name}`)}`,
        "another app": backend(n1, STRICT).authorizeChannel(id, name).auth,
        "a native token": BACKEND,
      });
      await Promise.all(bad.map(async ([why, auth]) => assertDenied(await raw.subscribe(name, { auth }), `${name}, ${why}`)));
    }
    for (const auth of [raw.sign("presence-x"), raw.sign("presence-x", '{"user_id":"visitor"}')]) {
      assertDenied(await raw.subscribe("presence-x", { auth, channel_data: '{"user_id":"admin"}' }), "other member data");
    }
    await server.trigger("private-x", "n", "secret");
    await raw.subscribe("private-x", { auth: raw.sign("private-x") });
    await server.trigger("private-x", "n", "allowed");
    assert.equal((await raw.next(named("n"))).data, "allowed");
  });

  it("reports a refusal to the application's handler", async (t) => {
    const { pusher } = connect(t, n1, { signer: { ...SHOP, secret: "wrong" } });
    assertDenied(await new Events(pusher.subscribe("private-encrypted-refused")).next());
  });

  it("keeps a subscription when a signature for the previous socket arrives late", async (t) => {
    const raw = await connectRaw(t, n1);
    await raw.subscribe("private-late", { auth: raw.sign("private-late") });
    assertDenied(await raw.subscribe("private-late", server.authorizeChannel("1.2", "private-late")));
    await server.trigger("private-late", "n", 1);
    await raw.next(named("n"));
  });

  it("refuses every bad sign-in with 4009", async (t) => {
    const user = '{"id":"erik"}';
    for (const attempt of [
      (raw) => raw.signIn(user, ""),
      (raw) => raw.signIn(user, raw.sign(":user:", '{"id":"other"}')),
      (raw) => raw.signIn(user, raw.sign("user", user)),
      (raw) => raw.signIn(user, server.authenticateUser("1.2", { id: "erik" }).auth),
      (raw) => raw.signIn(user, backend(n1, STRICT).authenticateUser(raw.greeting.socket_id, { id: "erik" }).auth),
      (raw) => raw.signIn('{"id":""}'),
      (raw) => raw.signIn("{}"),
    ]) {
      assertHas((await attempt(await connectRaw(t, n2))).data, { code: 4009 }, `${attempt}`);
    }
  });

  it("gives a user's channel only to that user", async (t) => {
    const raw = await connectRaw(t, n2);
    assertDenied(await raw.subscribe("#server-to-user-fred", { auth: raw.sign("#server-to-user-fred") }));
    const user_data = '{ "id": "fred" }';
    assert.deepEqual(JSON.parse((await raw.signIn(user_data)).data), { user_data });
    for (const id of ["fre", "freda", "Fred"]) assertDenied(await raw.subscribe(`#server-to-user-${id}`), id);
    assert.equal((await raw.subscribe("#server-to-user-fred")).event, SUCCEEDED);
  });

  it("refuses names that are patterns, escapes or system topics", async (t) => {
    const raw = await connectRaw(t, n2);
    for (const channel of ["", "*", ">", "a.>", "$members.pusher.shop.presence-x", "%2Ea", "%23server-to-user-fred", "#x", "a:b", "a b", "é", "n".repeat(201)]) {
      assert.equal((await raw.subscribe(channel, { auth: raw.sign(channel) })).event, "pusher:subscription_error", channel);
      await assert.rejects(server.post({ path: "/events", body: { channel, name: "n", data: "1" } }), { status: 400 }, channel);
    }
  });

  it("keeps an app apart from native topics and other apps", async (t) => {
    const client = connect(t, n2);
    const names = ["payroll", "pusher.strict.payroll", "..strict.payroll"];
    const readers = await Promise.all(names.map((name) => client.subscribe(name)));
    await n1.publish({ topic: "payroll", data: "native" });
    await backend(n1, STRICT).trigger("payroll", "n", "other app");
    await server.trigger(names, "n", "own");
    for (const reader of readers) assert.deepEqual(await reader.through("own"), ["own"]);
    for (const topic of ["payroll", "pusher.strict.payroll"]) assert.equal((await n1.call("poll", { topic, from: "earliest" }))[0].items.length, 1);
    const signed = jwt.sign({ sub: "anna", fanfare: { subscribe: [">"] } }, SHOP.secret, { expiresIn: 600 });
    for (const credential of [SHOP.key, SHOP.secret, signed]) assert.equal((await n1.fetch(credential, "poll", { topic: "pusher.shop.payroll" })).status, 401);
  });

  it("refuses every bad API signature with 401, and stores nothing", async (t) => {
    const reader = await connect(t, n1).subscribe("signed");
    for (const request of [
      { secret: "wrong" },
      { secret: STRICT.secret, params: { auth_key: STRICT.key } },
      { params: { auth_key: "unknown" } },
      { params: { auth_key: undefined } },
      ...[secondsFromNow(-610), secondsFromNow(900), "soon", "-9223372036854775808", undefined].map((auth_timestamp) => ({ params: { auth_timestamp } })),
      { params: { auth_version: "2.0" } },
      { params: { body_md5: undefined } },
      { signed: "GET\n/apps/shop/events" },
      { signed: "POST\n/apps/shop/batch_events" },
      { sent: { suffix: " " } },
      { sent: { params: { added: "1" } } },
      { sent: { params: { auth_signature: "" } } },
      { sent: { params: { auth_signature: undefined }, headers: { Authorization: `Bearer ${BACKEND}` } } },
    ]) {
      assert.equal(await publish(edge, "signed", request), 401, JSON.stringify(request));
    }
    assert.equal(await publish(edge, "signed", { params: { auth_timestamp: secondsFromNow(-400), unknown: "a b,é" } }), 200);
    await server.trigger("signed", "n", 2);
    assert.deepEqual(await reader.through(2), [1, 2]);
  });

  it("checks the signature on every route", async () => {
    const unauthorized = backend(n1, { ...SHOP, secret: "wrong" });
    for (const path of ["/channels", "/channels/x", "/channels/presence-x/users", "/connections"]) await assert.rejects(unauthorized.get({ path }), { status: 401 });
    await assert.rejects(unauthorized.triggerBatch([{ channel: "x", name: "n", data: "" }]), { status: 401 });
    await assert.rejects(unauthorized.terminateUserConnections("nobody"), { status: 401 });
    await assert.rejects(backend(n1, { ...SHOP, appId: "unknown" }).trigger("x", "n", 1), { status: 404 });
  });

  it("ends the signed subscriptions of a revoked tenant, and no others", async (t) => {
    await cli("quota", "set", "pusher.shop.private-acme.>");
    const raw = await connectRaw(t, n1), subscribe = (channel) => raw.subscribe(channel, { auth: raw.sign(channel) });
    for (const channel of ["private-acme.chat", "private-acme2.chat"]) assert.equal((await subscribe(channel)).event, SUCCEEDED);
    await cli("token", "revoke", "--tenant", "pusher.shop.private-acme");
    const ended = await raw.next(named("pusher:subscription_error"));
    assertDenied(ended);
    assert.equal(ended.channel, "private-acme.chat");
    await backend(n1).trigger("private-acme2.chat", "still-here", 1);
    await raw.next(named("still-here"));
    const { channel } = ended;
    raw.send({ event: "pusher:subscribe", data: { channel, auth: raw.sign(channel) } });
    assert.equal(await raw.closed(), 4200);
    const again = await connectRaw(t, n1);
    assert.equal((await again.subscribe(channel, { auth: again.sign(channel) })).event, SUCCEEDED);
  });

  it("accepts a signed path with and without the base path", async () => {
    const node = await addEdge({ env: { FANFARE_EDGE__BASE_PATH: "/push" } });
    for (const [base, status] of [["", 200], ["/push", 200], ["/other", 401]]) {
      assert.equal(await publish(node, "proxied", { signed: `POST\n${base}/apps/shop/events` }), status, base);
    }
  });
}
