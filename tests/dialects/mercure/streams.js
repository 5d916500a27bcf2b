// Where streams begin, why they end, and what an operator sees of them. faults.test.js has the ends that need a fault.

import assert from "node:assert/strict";
import { it } from "node:test";
import { range, until } from "../harness.js";
import * as operator from "../operator.js";
import { assertHas } from "../outcomes.js";
import { assertRetryLater, bearer, post, publish, secondsFromNow, stream, subscribe, typed, V0, V1 } from "./hub.js";

export const assertResumedAt = ({ headers }, id) => assertHas(headers, { "last-event-id": id, "mercure-last-event-id": id });
const offsetOf = (id) => Number(id.split("-")[1]);

export function streams({ nodes: [n1, n2], edge, addEdge, cli }) {
  it("moves a quiet subscriber's cursor in place of a heartbeat", async (t) => {
    const reader = await stream(t, edge, { topic: "quiet" });
    const first = await reader.next();
    assert.match(`${first.type} ${first.id} ${first.data}`, /^\$cursor #\d+-\d+ \{\}$/);
    const other = await publish(n1, { topic: "not quiet" });
    await reader.next(({ type, id }) => type === "$cursor" && offsetOf(id) >= offsetOf(other), 120_000);
  });

  for (const version of [V0, V1]) {
    it(`${version.name}: ends the stream when the token expires, and then responds with 401`, async (t) => {
      const reader = await subscribe(t, n2, { topic: "expiry" }, version.token("subscribe", ["*"], { claims: { exp: secondsFromNow(15) } }));
      await reader.next(({ code }) => code === 401, 120_000);
      assert.equal(reader.source.readyState, reader.source.CLOSED);
    });
  }

  it("resumes from a header or any of the parameters, and prefers the header", async (t) => {
    const topic = "resumed";
    const ids = [await publish(n1, { topic, data: 1 }), await publish(n1, { topic, data: 2, id: "urn:resumed:2" })];
    await publish(n1, { topic, data: 3 });
    for (const [id, expected] of [["earliest", "1,2,3"], [ids[0], "2,3"], [ids[1], "3"]]) {
      const requests = ["lastEventID", "Last-Event-ID", "lastEventId", "last_event_id"].map((name) => stream(t, edge, { topic, [name]: id }));
      for (const reader of await Promise.all([...requests, stream(t, n2, { topic, lastEventID: "ignored" }, { "Last-Event-ID": id })])) {
        assertResumedAt(reader, id);
        assert.equal((await reader.through(3)).join(), expected);
        assert.ok(!reader.all.some(typed("$gap")));
      }
    }
    assertResumedAt(await stream(t, edge, { topic }), undefined);
  });

  it("follows an update that has a publisher's id with a cursor", async (t) => {
    const topic = "own ids";
    const reader = await stream(t, n2, { topic });
    for (const data of [1, 2]) await publish(n1, { topic, data, id: `urn:own:${data}` });
    await reader.through(2);
    const cursor = reader.all[reader.all.findIndex(typed("message")) + 1];
    assert.equal(cursor.type, "$cursor");
    assert.deepEqual(await (await stream(t, edge, { topic, lastEventID: cursor.id })).through(2), ["2"]);
  });

  for (const lastEventID of ["urn:never-published", "#nonsense"]) {
    it(`reports the unknown id ${lastEventID}, and starts at the head`, async (t) => {
      const topic = `after ${lastEventID}`;
      await publish(n1, { topic, data: "old" });
      const reader = await stream(t, edge, { topic, lastEventID });
      assertResumedAt(reader, "earliest");
      assert.equal(JSON.parse((await reader.next(typed("$gap"))).data).reason, "unknown_id");
      await reader.next(typed("$cursor"));
      await publish(n1, { topic, data: "new" });
      assert.deepEqual(await reader.through("new"), ["new"]);
    });
  }

  it("sends no cursor events if they are off", async (t) => {
    const node = await addEdge({ env: { FANFARE_MERCURE__CURSOR_EVENTS: "false" } });
    const reader = await stream(t, node, { topic: "plain" });
    for (const data of [1, 2]) await publish(n1, { topic: "plain", data, id: `urn:plain:${data}` });
    await reader.through(2);
    assert.deepEqual(reader.all.map(({ id }) => id), ["urn:plain:1", "urn:plain:2"]);
    await until("the deliveries to be counted", async () => (await operator.metric(node, "fanfare_delivered_total")) >= 2);
  });

  for (const [code, env] of [["overloaded", operator.ONE_SESSION], ["rate_limited", operator.ONE_SESSION_PER_ADDRESS]]) {
    it(`asks a subscriber to retry when ${code}, and it then misses nothing`, async (t) => {
      const node = await addEdge({ env });
      const params = { topic: code, lastEventID: await publish(n1, { topic: code, data: 1 }) };
      const first = await stream(t, node, params);
      assert.equal(await operator.metric(node, "fanfare_sessions"), 1);
      await assertRetryLater(await stream(t, node, params));
      const reader = await subscribe(t, node, params);
      await publish(n1, { topic: code, data: 2 });
      first.response.destroy();
      assert.deepEqual(await reader.through(2), ["2"]);
      assert.ok(await operator.refusals(node, code));
    });
  }

  it("limits the rate of publishes with 429, but never gives a subscriber that status", async (t) => {
    const node = await addEdge({ env: operator.ONE_REQUEST_PER_SECOND });
    const statuses = (request) => Promise.all(range(1, 6).map(async () => (await request()).status));
    await until("429", async () => (await statuses(() => post(node, { topic: "limited" }, bearer("wrong")))).includes(429));
    assert.deepEqual(await statuses(() => post(node, { topic: "limited" })), Array(6).fill(200));
    assert.deepEqual(await statuses(() => stream(t, node, { topic: "limited" })), Array(6).fill(200));
  });

  it("lists, traces and disconnects a session from another node", async (t) => {
    const subject = "traced";
    const reader = await stream(t, edge, { topic: "traced" }, bearer(V0.token("subscribe", [], { claims: { sub: subject } })));
    const { session, transport } = await operator.findSession(n1, { subject });
    assert.equal(transport, "mercure");
    assert.match(await cli("sessions", "--subject", subject), /mercure/);
    await operator.disconnect(n1, { subject });
    await reader.ends();
    assert.ok(reader.response.complete && reader.all.every(typed("$cursor")));
    assertHas(await operator.traced(n2, subject, "subscribed"), { session, transport, topic: "mercure.updates" });
    assertHas(await operator.traced(n2, subject, "disconnected"), { session, code: "disconnected" });
  });

  it("has no routes on a node where it is not configured", async (t) => {
    const node = await addEdge({ toml: "" });
    assert.equal((await stream(t, node, { topic: "x" })).status, 404);
    assert.equal((await post(node, { topic: "x" })).status, 404);
  });
}
