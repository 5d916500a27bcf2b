// The console's diagnosis and arithmetic, without a browser.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { diagnose } from "../../../crates/server/src/console/page/diagnose.js";
import { toSample } from "../../../crates/server/src/console/page/samples.js";
import { messageRates } from "../../../crates/server/src/console/page/tenant-rates.js";

const topic = "orders.1";
const subscribed = (code, position, name = topic) => ({ kind: "subscribed", topic: name, code, position });
const disconnected = (code, position) => ({ kind: "disconnected", code, positions: { [topic]: position } });

/** Returns the findings for a user without sessions, and a topic that holds the messages 5 to 9. */
function findings(...untimed) {
  const events = untimed.map((event, index) => ({ ...event, time: new Date(index * 1000).toISOString() }));
  const topics = new Map([[topic, { topic, start: "1-5", head: "1-9" }]]);
  return diagnose({ topic, trace: { events, unresponsive: [] }, sessions: [], following: [], topics }).map(({ title }) => title);
}

test("an expired token is the cause only if the client did not resume", () => {
  const expired = [subscribed("latest", "1-0"), disconnected("token_expired", "1-6")];
  assert.deepEqual(findings(...expired), ["Expired token", "Offline"]);
  assert.deepEqual(findings(...expired, subscribed("recovered", "1-6")), ["No failure found"]);
  assert.deepEqual(findings(...expired, subscribed("latest", "1-9")), ["Expired token", "Subscribed without history"]);
});

test("the end of a topic is no failure", () => {
  assert.deepEqual(findings(subscribed("recovered", "1-6"), { kind: "refused", topic, code: "topic_ended" }), ["No failure found"]);
});

test("trimmed history is found without a gap", () => {
  assert.deepEqual(findings(disconnected("client", "1-4")), ["Offline"]);
  assert.deepEqual(findings(disconnected("client", "1-3")), ["Trimmed history"]);
  assert.deepEqual(findings(subscribed("recovered", "1-4")), ["Trimmed history"]);
});

test("a refusal of another topic is the cause only if it failed the whole request", () => {
  const refused = (name) => ({ kind: "refused", code: "forbidden", topic: name });
  assert.deepEqual(findings(refused("staff")), ["No permission"]);
  assert.deepEqual(findings(refused("staff"), subscribed("latest", "1-0")), ["No failure found"]);
  assert.deepEqual(findings(refused("orders.>"), subscribed("latest", "1-0", "news")), ["No permission"]);
});

test("a pattern counts as a subscription if it matches the topic", () => {
  assert.deepEqual(findings(subscribed("latest", undefined, "orders.>")), ["Subscribed without history"]);
  assert.deepEqual(findings(subscribed("recovered", undefined, "orders.>")), ["No failure found"]);
  assert.deepEqual(findings(subscribed("recovered", undefined, "orders.>"), { kind: "disconnected" }), ["Offline"]);
  assert.deepEqual(findings(subscribed("latest", undefined, "orders.*.>")), ["Wrong topic"]);
  assert.deepEqual(findings({ kind: "connected" }), ["Not subscribed"]);
});

test("a refused token comes before an older subscription to another topic", () => {
  const [news, expired] = [subscribed("latest", "1-0", "news"), { kind: "refused", code: "token_expired" }];
  assert.deepEqual(findings(news, expired), ["Expired token", "Wrong topic"]);
  assert.deepEqual(findings(expired, news), ["Wrong topic", "Expired token"]);
});

test("a trace that has only just begun does not prove that a user never connected", (t) => {
  t.mock.method(Date, "now", () => 60_000);
  const title = (ms) => diagnose({ trace: { events: [], unresponsive: [], since: new Date(ms).toISOString() }, sessions: [] })[0].title;
  assert.deepEqual([title(0), title(60_000)], ["Never connected", "No record of this user"]);
});

test("rates leave out a node that restarted or did not report before", () => {
  const node = (name, at_ms, published) => ({ name, at_ms, metrics: { published } });
  const previous = [node("n1", 1000, 10), node("n2", 9000, 500), node("n3", null)];
  assert.equal(toSample(0, previous, [node("n1", 3000, 30), node("n2", 100, 1), node("n3", 5000, 9999)]).published, 10);
});

test("a tenant has a rate only if both measurements can be compared", () => {
  const at = (atMs, rows) => Object.entries(rows).map(([tenant, published]) => ({ tenant, published, atMs, partial: published === 1 }));
  const before = { samples: at(1000, { steady: 10, shrunk: 50, partial: 1 }), complete: true, atMs: 1000 };
  const now = at(3000, { steady: 30, shrunk: 40, partial: 900, new: 6 });
  assert.deepEqual([...messageRates(before, now)], [["steady", 10], ["new", 3]]);
  assert.deepEqual([...messageRates({ ...before, complete: false }, now)], [["steady", 10]]);
});

test("latency covers only the last interval", () => {
  const at = (at_ms, fast, slow) => [{ name: "n1", at_ms, metrics: { edge_ack_us_10000: slow, edge_ack_us_5000: fast, edge_ack_us_more: 70 } }];
  assert.equal(toSample(0, at(1000, 0, 0), at(2000, 98, 2)).ack, 7.5);
  assert.equal(toSample(0, at(2000, 98, 2), at(3000, 98, 2)).ack, null);
});

test("the vendored chart library is the pinned release, unchanged", () => {
  const read = (path) => readFileSync(new URL(path, import.meta.url));
  for (const file of ["LICENSE", "dist/uPlot.iife.min.js", "dist/uPlot.min.css"]) {
    const vendored = read(`../../../crates/server/src/console/page/vendor/${file.replace("dist/", "")}`);
    assert.ok(vendored.equals(read(`../node_modules/uplot/${file}`)), file);
  }
});

test("the latest push to each device is a finding, also for a user who never connected", () => {
  const push = (kind, code, client) => ({ kind: `push_${kind}`, code, client, topic, position: "1-9" });
  const retried = push("failed", "retried", "phone");
  assert.deepEqual(findings(retried, push("sent", "sent", "phone")), ["Push sent"]);
  assert.deepEqual(findings(retried, push("sent", "sent", "laptop")), ["Push failed", "Push sent"]);
  assert.deepEqual(findings(subscribed("latest", "1-0"), retried), ["Push failed"]);
  const [revoked, registered] = ["revoked", "registered"].map((code) => ({ kind: "device", code }));
  assert.deepEqual(findings(retried, revoked), ["Push registration removed", "Push failed"]);
  assert.deepEqual(findings(retried, revoked, registered), ["Push failed"]);
});
