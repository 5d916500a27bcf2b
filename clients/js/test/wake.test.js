// Coming back after a sleep or without a network, and platforms that misbehave.

import assert from "node:assert/strict";
import { mock, test } from "node:test";
import { poll } from "../src/poll.js";
import { newScheduler } from "../src/scheduler.js";
import { pass, scripted, settle, stopTime } from "./scripted.js";

stopTime();

/** A page with `window` and `document` but no global `addEventListener`, as in some test setups. */
function page(t) {
  Object.assign(globalThis, { window: new EventTarget(), document: { hidden: false } });
  t.after(() => ["window", "document"].forEach((name) => delete globalThis[name]));
  return () => (globalThis.window.dispatchEvent(new Event("online")), settle());
}

async function live(options) {
  const all = scripted({ transports: ["ws"], ...options });
  all.client.subscribe("news", () => {});
  await settle();
  await all.sockets[0].accept();
  return all;
}

test("after a sleep a silent connection is replaced without a ping", async () => {
  const { sockets } = await live();
  mock.timers.tick(60_000);
  await settle();
  assert.deepEqual([sockets[0].closed, sockets[0].take("ping"), sockets.length], [true, [], 2]);
});

test("when the network changes, a connection that does not respond is replaced within 2 s", async (t) => {
  const online = page(t), { sockets } = await live();
  await pass(1000);
  await online();
  await pass(2000);
  assert.equal(sockets.length, 2);
});

test("`online` ends the back-off of a token function that failed, also in a hidden page", async (t) => {
  const online = page(t);
  globalThis.document.hidden = true;
  let up = false;
  const { client, sockets } = scripted({ token: async () => (up ? "t" : assert.fail("offline")) });
  client.subscribe("news", () => {});
  await pass(60_000);
  up = true;
  await online();
  assert.equal(sockets.length, 1);
});

test("without a network it tries every second, on the same transport", async () => {
  const { client, sockets, requests } = await live({ transports: undefined });
  await sockets[0].drop();
  for (let n = 0; n < 20; n++) {
    await pass(1000);
    assert.equal(sockets.length, n + 2);
    sockets.at(-1).onerror({ error: Object.assign(new Error("getaddrinfo EAI_AGAIN node"), { code: "EAI_AGAIN" }) });
    await settle();
  }
  assert.deepEqual([requests.length, client.status.why.cause.code], [0, "EAI_AGAIN"]);
});

test("a WebSocket that throws when it is created leads to the next transport", async () => {
  const cause = new Error("mixed content");
  const { client, requests } = scripted({ WebSocket: function () { throw cause; } });
  client.subscribe("news", () => {});
  await settle();
  assert.equal(client.status.why.cause, cause);
  await pass(600);
  assert.equal(requests[0].url.pathname, "/v1/sse");
});

test("a malformed frame ends the connection, not the client", async () => {
  const { client, sockets } = await live();
  await sockets[0].say({ type: "items", items: [{ type: "message", topic: "news", position: "seven" }] });
  assert.equal(client.status.why.code, "bad_response");
  await pass(600);
  assert.equal(sockets.length, 2);
});

test("a short poll that hangs is repeated, and tells the age of its member's data", async () => {
  const urls = [];
  const fetch = (url, { signal }) => new Promise((_, reject) => (urls.push(new URL(url)), signal.addEventListener("abort", reject)));
  const stop = poll("http://node", "news", () => {}, { every: 1000, fetch, join: { member: "anna", data: "away" } });
  await pass(18_000);
  stop();
  assert.deepEqual(urls.map(({ searchParams }) => searchParams.get("data_age_ms") > 15_000), [false, true]);
});

test("a turn that outlasts its next deadline sets no negative timer, of which Node would warn", async (t) => {
  function slowTurn() {
    scheduler.due(performance.now() + 1);
    mock.timers.tick(10);
    return true;
  }
  const scheduler = newScheduler(slowTurn, () => {}, assert.ifError), timers = t.mock.method(globalThis, "setTimeout");
  scheduler.soon();
  await settle();
  scheduler.stop();
  assert.deepEqual(timers.mock.calls.map(({ arguments: [, delay] }) => delay), [0]);
});
