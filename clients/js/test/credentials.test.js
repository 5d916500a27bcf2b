// Tokens: renewal, refusals, permissions that change, and users who come and go.

import assert from "node:assert/strict";
import { beforeEach, mock, test } from "node:test";
import { inspect } from "node:util";
import { connect } from "../src/index.js";
import { join, members, who } from "../src/presence.js";
import { jwt, message, pass, scripted, settle, stopTime } from "./scripted.js";

stopTime();
beforeEach(() => void mock.method(console, "error", () => {}));

const EXPIRED = { type: "disconnect", code: "token_expired", advice: "reauthenticate" };
const UNAUTHENTICATED = { code: "unauthenticated", advice: "reauthenticate" };
const FORBIDDEN = { code: "forbidden", advice: "give_up" };
const never = () => new Promise(() => {});
const seconds = () => Math.floor(Date.now() / 1000);

/** A client that is subscribed to `news`. Its function gives `t1`, `t2` and so on, or what `next` returns. */
async function subscribed(next = (n) => `t${n}`, options = {}) {
  const calls = [], got = [];
  const all = scripted({ transports: ["ws"], token: (why, wanted) => next(calls.push([why, ...(wanted?.topics ?? [])])), ...options });
  const news = all.client.subscribe("news", ({ position }) => got.push(position));
  await settle();
  await all.sockets[0].accept("7-0", { features: ["in_order", "presence"] });
  return { ...all, socket: all.sockets[0], calls, news, got };
}

/** Lets time pass until there is another socket, and opens it. */
async function reconnected(sockets, within = 2000) {
  for (let waited = 0; sockets.at(-1).closed && waited < within; waited += 100) await pass(100);
  assert.ok(!sockets.at(-1).closed, "there is a new connection");
  sockets.at(-1).open();
  return sockets.at(-1);
}

test("accepted tokens may expire any number of times", async () => {
  const { client, sockets } = await subscribed();
  for (let n = 2; n < 8; n++) {
    await sockets.at(-1).say(EXPIRED);
    const socket = await reconnected(sockets);
    assert.equal(socket.take("hello")[0].token, `t${n}`);
    await socket.accept();
  }
  assert.equal(client.status.state, "live");
});

test("after a revocation it tries three new tokens, a second apart", async () => {
  const times = [];
  const { client, sockets } = await subscribed((n) => (times.push(Date.now()), `t${n}`));
  for (let refused = 0; refused < 3; refused++) {
    await sockets.at(-1).say({ type: "disconnect", ...UNAUTHENTICATED });
    await reconnected(sockets);
  }
  await sockets.at(-1).say({ type: "disconnect", ...UNAUTHENTICATED });
  assert.deepEqual([client.status.state, client.status.why.code, times.length], ["closed", "unauthenticated", 4]);
  assert.ok(times[2] - times[1] >= 1000 && times[3] - times[2] >= 1000);
});

test("retry() does not use up the three tokens within the second of a revocation", async () => {
  const { client, sockets } = await subscribed();
  for (let n = 0; n < 6; n++) {
    sockets.at(-1).open();
    await sockets.at(-1).say({ type: "disconnect", ...UNAUTHENTICATED });
    client.retry();
    await settle();
  }
  assert.equal(client.status.state, "connecting");
});

test("a function that keeps returning the refused token is called again without end", async () => {
  let cached = "old";
  const { client, sockets } = await subscribed(() => cached);
  for (let n = 0; n < 10; n++) {
    await sockets.at(-1).say(EXPIRED);
    assert.equal(client.status.why.code, "token_expired");
    await reconnected(sockets, 5500);
  }
  cached = "new";
  await sockets.at(-1).say(EXPIRED);
  assert.equal((await reconnected(sockets, 5500)).take("hello")[0].token, "new");
});

test("short tokens that expire while a slow node holds the request do not close the client", async () => {
  const { client, socket, sockets } = await subscribed(() => jwt({ sub: "anna", iat: seconds(), exp: seconds() + 6 }));
  await pass(1000);
  await socket.say(EXPIRED);
  for (let n = 0; n < 4; n++) {
    const slow = await reconnected(sockets, 3000);
    await pass(3200);
    await slow.say(EXPIRED);
  }
  assert.equal(client.status.state, "connecting");
});

test("a fixed token that is refused closes the client", async () => {
  const { client, socket } = await subscribed(undefined, { token: "t" });
  await socket.say(EXPIRED);
  assert.deepEqual([client.status.state, client.status.why.code], ["closed", "token_expired"]);
});

test("a call that hangs is repeated after 15 s and on retry(), and its late result replaces nothing", async () => {
  const results = [];
  const { client, sockets } = scripted({ token: () => new Promise((resolve) => results.push(resolve)) });
  client.subscribe("news", () => {});
  await settle();
  await pass(15_100);
  assert.deepEqual([results.length, client.status.why.code], [2, "token_failed"]);
  client.retry();
  await settle();
  results[2]("new");
  await settle();
  results[0]("old");
  await settle();
  await sockets[0].accept();
  assert.deepEqual([sockets[0].take("hello")[0].token, sockets[0].take("refresh"), client.status.why], ["new", [], undefined]);
});

test("a function that throws shows in the status, and is no uncaught error", async () => {
  const cause = new Error("offline");
  const { client } = scripted({ token: () => Promise.reject(cause) });
  client.subscribe("news", () => {});
  await pass(3000);
  assert.deepEqual([client.status.why.code, client.status.why.cause, console.error.mock.callCount()], ["token_failed", cause, 0]);
});

test("the timeout of every call includes the wait for a token", async () => {
  const { client } = scripted({ token: never, timeout: 2000 });
  const codes = [];
  for (const call of [client.publish("news", 1), client.page("news"), who(client, "news"), client.refreshToken()]) call.catch(({ code }) => codes.push(code));
  await settle();
  await pass(2200);
  assert.deepEqual(codes, Array(4).fill("token_failed"));
});

test("while renewal fails, the old token stays in use", async () => {
  const { client, socket } = await subscribed((n) => (n === 1 ? jwt({ sub: "anna", iat: seconds(), exp: seconds() + 10 }) : Promise.reject(new Error("down"))));
  await pass(9000);
  client.publish("news", 1);
  await settle();
  assert.deepEqual([(await socket.ack()).length, client.status.state, client.status.why.code], [1, "live", "token_failed"]);
});

for (const [clock, skew] of [["right", 0], ["an hour ahead", -3600], ["an hour behind", 3600], ["almost one lifetime ahead", -9]]) {
  test(`over SSE a token is renewed before it expires, with a clock that is ${clock}`, async () => {
    const issued = [];
    const token = () => (issued.push(Date.now()), jwt({ sub: "anna", iat: seconds() + skew, exp: seconds() + skew + 10 }));
    const { client, requests } = scripted({ transports: ["sse"], token });
    client.subscribe("news", () => {});
    for (let served = 0, n = 0; n < 300; n++) {
      await pass(100);
      if (served < requests.length) await (await requests[served++].stream())({ type: "subscribed", topic: "news", head: "7-0" });
    }
    assert.ok(issued.length >= 4 && issued.length <= 6, `${issued.length} tokens in 30 s`);
    assert.equal(new Set(requests.map(({ init }) => init.headers.authorization)).size, issued.length);
  });
}

test("it does not connect with a token that expired during a sleep", async () => {
  const { socket, sockets } = await subscribed((n) => jwt({ sub: "anna", iat: seconds(), exp: seconds() + 60, n }));
  const [first] = socket.take("hello");
  mock.timers.tick(3_600_000);
  await settle();
  assert.notEqual((await reconnected(sockets, 1100)).take("hello")[0].token, first.token);
});

test("the function is told all topics of one tick, also those of joins, member lists, messages and pages", async () => {
  const token = mock.fn(never), { client } = scripted({ token });
  client.subscribe("a", () => {});
  join(client, "b");
  members(client, "c", () => {});
  client.publish("d", 1).catch(() => {});
  client.page("e").catch(() => {});
  for (const invalid of ["user.Jürgen", "chat.*"]) client.subscribe(invalid, () => {});
  await settle();
  assert.deepEqual(token.mock.calls.map(({ arguments: [why, { topics }] }) => [why, ...topics.sort()]), [["first", "a", "b", "c", "d", "e"]]);
});

test("a forbidden topic gets one new token, and ends alone if that does not help", async () => {
  const { client, socket, calls } = await subscribed();
  const gained = client.subscribe("chat.1", () => {}), secret = client.subscribe("secret", () => {});
  await settle();
  await socket.refuse("subscribe", FORBIDDEN);
  assert.deepEqual(await socket.refresh(), ["t2"]);
  const [first, second] = socket.take("subscribe");
  await socket.say({ type: "subscribed", id: first.id, topic: "chat.1", head: "3-0" });
  await socket.say({ type: "error", id: second.id, ...FORBIDDEN });
  await gained.ready;
  await assert.rejects(secret.done, { code: "forbidden" });
  await pass(3000);
  assert.deepEqual([calls, client.status.state], [[["first", "news"], ["refused", "news", "chat.1", "secret"]], "live"]);
});

test("forbidden messages are sent again with a new token, in order, and the next call comes after a second", async () => {
  const { client, socket, calls } = await subscribed();
  const acks = [client.publish("chat.1", 1), client.publish("chat.1", 2)];
  await settle();
  await socket.refuse("publish", FORBIDDEN);
  acks.push(client.publish("chat.1", 3));
  await socket.refresh();
  assert.deepEqual([...(await socket.ack()), ...(await socket.ack())].map(({ data }) => data), [1, 2, 3]);
  await Promise.all(acks);
  const refused = assert.rejects(client.publish("chat.2", 1), { code: "forbidden", outcome: "not_placed" });
  await settle();
  await socket.refuse("publish", FORBIDDEN);
  assert.equal(calls.length, 2);
  await pass(1100);
  await socket.refresh();
  await socket.refuse("publish", FORBIDDEN);
  await refused;
  assert.deepEqual(calls.at(-1), ["refused", "news", "chat.2", "chat.1"]);
});

test("a message that times out after a refusal that was not final is not reported as forbidden", async () => {
  const { client, socket } = await subscribed(undefined, { timeout: 2000 });
  const failed = client.publish("chat.1", 1).catch((error) => error);
  await settle();
  await socket.refuse("publish", FORBIDDEN);
  await socket.drop();
  await pass(2200);
  const { code, cause } = await failed;
  assert.deepEqual([code, cause.code], ["unreachable", "forbidden"]);
});

test("no message is in flight while the token is replaced", async () => {
  const { client, socket } = await subscribed();
  client.publish("news", 1);
  await settle();
  client.refreshToken();
  await settle();
  client.publish("news", 2);
  await settle();
  assert.deepEqual([socket.take("refresh"), (await socket.ack()).length, socket.take("publish")], [[], 1, []]);
  await socket.refresh();
  assert.equal((await socket.ack()).length, 1);
});

test("a subscription that a new token ends before its response is forbidden, also on an older node", async () => {
  const { client, socket } = await subscribed();
  const chat = client.subscribe("chat", () => {});
  await settle();
  client.refreshToken();
  await settle();
  await socket.say({ type: "unsubscribed", topic: "chat", ...FORBIDDEN });
  await socket.refuse("subscribe", { code: "invalid_argument", advice: "give_up" });
  await assert.rejects(chat.ready, { code: "forbidden" });
});

test("a forbidden join and a forbidden page are repeated with a new token", async () => {
  const { client, socket, requests } = await subscribed();
  const me = join(client, "chat.1"), page = client.page("chat.2");
  await settle();
  await socket.refuse("join", FORBIDDEN);
  await requests[0].json(FORBIDDEN, 403);
  await socket.refresh();
  await socket.say({ type: "joined", id: socket.take("join")[0].id, topic: "chat.1" });
  assert.equal(requests[1].init.headers.authorization, "Bearer t2");
  await requests[1].json({ topics: { "chat.2": { head: "3-0" } }, items: [] });
  await Promise.all([me.ready, page]);
});

test("refreshToken() makes a call of its own, and resolves when the node has the token", async () => {
  const { client, socket } = await subscribed((n) => (n === 2 ? never() : `t${n}`));
  const done = mock.fn();
  client.refreshToken().then(done);
  await settle();
  client.refreshToken().then(done);
  await settle();
  await socket.refuse("refresh", { code: "not_ready", advice: "reroute" });
  await pass(1100);
  assert.equal(done.mock.callCount(), 0);
  assert.deepEqual(await socket.refresh(), ["t3"]);
  assert.equal(done.mock.callCount(), 2);
});

test("a token of another user ends the client before it is sent anywhere", async () => {
  const { client, socket, sockets, requests } = await subscribed((n) => jwt({ sub: n === 1 ? "jörg" : "jürg" }));
  const me = join(client, "chat", { data: "away" });
  await socket.say(EXPIRED);
  const sent = assert.rejects(client.publish("chat", "hi"), { code: "user_changed", outcome: "not_placed" });
  await pass(3000);
  assert.deepEqual([client.status.why?.code, sockets.length], ["user_changed", 1]);
  await sent;
  await assert.rejects(me.done, { code: "user_changed" });
  await assert.rejects(client.page("chat"), { code: "user_changed" });
  assert.equal(requests.length, 0);
});

test("a logout keeps public topics and drops everything of the user, and another one may log in", async () => {
  let token = jwt({ sub: "anna" });
  const { client, socket, sockets, got } = await subscribed(() => token);
  const inbox = client.subscribe("user.anna", () => {}), me = join(client, "chat"), writer = client.stream("chat");
  await settle();
  await socket.answer("3-0");
  await socket.say({ type: "items", items: [message("7-1")] });
  await socket.drop();
  const sent = assert.rejects(client.publish("chat", "by Anna"), { code: "signed_out", outcome: "not_placed" });
  token = "";
  const loggedOut = client.refreshToken();
  await Promise.all([sent, assert.rejects(me.done, { code: "signed_out" })]);
  const anonymous = await reconnected(sockets), [news, mine] = anonymous.take("subscribe");
  assert.deepEqual([anonymous.take("hello")[0].token, news.from], [undefined, "7-1"]);
  await anonymous.say({ type: "subscribed", id: news.id, topic: "news", from: "7-1", head: "7-1" });
  await anonymous.say({ type: "error", id: mine.id, ...UNAUTHENTICATED });
  await assert.rejects(inbox.done, { code: "unauthenticated" });
  await loggedOut;

  token = jwt({ sub: "ben" });
  await client.refreshToken();
  const bens = await reconnected(sockets);
  await bens.accept("7-2");
  await bens.say({ type: "items", items: [message("7-2")] });
  await assert.rejects(writer.write("by Anna"), { code: "signed_out" });
  assert.deepEqual([got, bens.sent.map(({ type, token }) => [type, token])], [["7-1", "7-2"], [["hello", token]]]);
});

test("after a logout from nodes without public topics, the subscriptions end and the client waits for a login", async () => {
  const { client, sockets, news } = await subscribed((n) => (n === 1 ? "t1" : ""));
  const loggedOut = client.refreshToken();
  await settle();
  await (await reconnected(sockets)).say({ type: "disconnect", ...UNAUTHENTICATED });
  await assert.rejects(news.done, { code: "unauthenticated" });
  await loggedOut;
  assert.equal(client.status.state, "idle");
});

test("a logout waits through one failed connection, and succeeds at the timeout if no node checks its topics", async () => {
  const { client, sockets } = await subscribed((n) => (n === 1 ? "t1" : ""));
  let loggedOut = false;
  client.refreshToken().then(() => (loggedOut = true));
  await settle();
  await sockets.at(-1).drop();
  await pass(1000);
  const socket = await reconnected(sockets);
  for (let seconds = 0; seconds < 30; seconds++) {
    assert.equal(loggedOut, false);
    await socket.say({ type: "heartbeat" });
    await pass(seconds < 29 ? 900 : 5000);
  }
  assert.equal(loggedOut, true);
});

test("nodes without public topics refuse the subscriptions and joins of a user who has not logged in", async () => {
  let calls = 0;
  const { client, sockets } = scripted({ transports: ["ws"], token: () => (calls++, "") }), codes = [];
  for (const { ready } of [client.subscribe("news", () => {}), join(client, "chat")]) ready.catch(({ code }) => codes.push(code));
  await settle();
  sockets[0].open();
  await sockets[0].say({ type: "disconnect", ...UNAUTHENTICATED });
  await pass(20_000);
  assert.deepEqual([codes, calls, client.status.state], [["unauthenticated", "unauthenticated"], 1, "idle"]);
});

test("a credential is trimmed, and one that is malformed appears in no error", async () => {
  const { socket } = await subscribed(() => "t1\r\n");
  assert.equal(socket.take("hello")[0].token, "t1");
  assert.throws(() => connect("http://node", { token: "s3cret\nkey" }), (error) => error.field === "token" && !inspect(error).includes("s3cret"));
  const { client, sockets } = scripted({ token: () => "<p>s3cret login page</p>" });
  client.subscribe("news", () => {});
  await settle();
  assert.deepEqual([client.status.why.code, inspect(client.status).includes("s3cret"), sockets.length], ["token_failed", false, 0]);
});
