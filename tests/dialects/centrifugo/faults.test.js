// Centrifugo clients while nodes fail.

import assert from "node:assert/strict";
import { RESTARTS, balance, releaseTest, startCluster, until } from "../harness.js";
import { assertHas } from "../outcomes.js";
import { ENV, FORMATS, api, connect, endpoint, login, open, post, publish, python, sign, unique } from "./client.js";
import { assertDeliveryThroughRestarts } from "./restarts.js";

const cluster = await startCluster({ env: ENV });
const { nodes, edge } = cluster;

for (const { signal, fault, declare } of RESTARTS) {
  declare(`clients that subscribed to an empty channel get every message once and in order through ${fault}`, async (t) => {
    const channel = unique();
    const readers = [];
    for (const first of nodes.keys()) {
      const balancer = await balance(t, [...nodes.slice(first), ...nodes.slice(0, first)]);
      for (const format of FORMATS) readers.push(connect(t, balancer, { format }).request(channel));
      const format = FORMATS[first % 2];
      readers.push(connect(t, balancer, { format, token: sign({ sub: "anna", channels: [channel] }) }));
      if (first < 2) readers.push(python(t, "follow", endpoint(balancer), format, sign({ sub: "anna" }), channel));
    }
    await assertDeliveryThroughRestarts(t, cluster, signal, channel, readers);
  });
}

releaseTest("without a quorum every error is temporary, and clients continue when it returns", async (t) => {
  const [channel, later] = [unique(), unique("room.loud.")];
  const reader = await connect(t, edge).subscribe(channel);
  const raw = await login(t, nodes[0]);
  await publish(edge, channel, 1);

  const waiting = await cluster.withoutQuorum(async (survivor) => {
    const request = { channel: unique(), data: 1 };
    const [reply, response] = await Promise.all([raw.call("publish", request), post(survivor, "publish", request)]);
    assertHas(reply.error, { code: 100, temporary: true });
    // The status is 200 if the message has reached a leader that had not noticed the loss, because it may then be stored.
    assert.equal(response.status, response.headers.has("retry-after") ? 503 : 200);
    assertHas((await response.json()).error, { code: 100 });

    const token = sign({ sub: "anna", channels: [later] });
    const clients = [connect(t, survivor, { token }), ...FORMATS.map((format) => connect(t, survivor, { format }).request(later))];
    const refused = await open(t, survivor);
    refused.send({ id: 1, connect: { token } });
    for (const { error } of await Promise.all(["subscribe", "history"].map((method) => raw.call(method, { channel: later })))) {
      assertHas(error, { code: 100, temporary: true });
    }
    assert.equal(await refused.closed(), 3004);
    return clients;
  });

  await raw.result("subscribe", { channel: later });
  for (const client of waiting) await client.event("subscribed");
  await publish(edge, later, 1);
  for (const client of waiting) await client.receives([1]);
  await publish(edge, channel, 2);
  await reader.receives([1, 2]);
  await until("four members", async () => (await api(edge, "presence_stats", { channel: later })).num_clients === 4);
});
