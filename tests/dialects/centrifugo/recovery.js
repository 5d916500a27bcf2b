// What a client receives when it returns, and how it learns of a loss.

import assert from "node:assert/strict";
import { it } from "node:test";
import { balance, range } from "../harness.js";
import { createTopic } from "../operator.js";
import { assertHas } from "../outcomes.js";
import { api, connect, publish, sign, unique } from "./client.js";

export function recovery(cluster, format) {
  const [n1, n2, n3, edge] = cluster.nodes;
  const deleteTopic = (topic) => n3.call("topics", { topic }, { method: "DELETE" });

  for (const seen of [0, 2]) {
    it(`a client that subscribed to an empty channel recovers after ${seen} messages`, async (t) => {
      const channel = unique();
      const balancer = await balance(t, [edge]);
      const reader = await connect(t, balancer, { format }).subscribe(channel);
      balancer.cut();
      assertHas(await reader.event("subscribed"), { wasRecovering: true, recovered: true });
      await publish(n1, channel, ...range(1, seen));
      if (seen) await reader.receives(range(1, seen));
      await balancer.offline(() => publish(n2, channel, ...range(seen + 1, 5)));
      const reply = await reader.event("subscribed");
      assertHas(reply, { wasRecovering: true, recovered: true });
      assertHas(reply.streamPosition, { offset: seen });
      await publish(n3, channel, 6);
      await reader.receives(range(1, 6));
    });
  }

  it("the epoch of an empty channel stays valid after trimming, but not after a deletion", async (t) => {
    const channel = unique();
    await cluster.cli("topic", "set", channel, "--retain-count", "3");
    const { epoch } = (await connect(t, n1, { format }).subscribe(channel)).reply.streamPosition;
    await publish(n1, channel, ...range(1, 6));
    // The phone SDKs return with the epoch of the reply, and the offset of the last publication.
    const since = { epoch, offset: 4 };
    const reader = await connect(t, n2, { format }).subscribe(channel, { since });
    assertHas(reader.reply, { recovered: true });
    await reader.receives([5, 6]);
    await deleteTopic(channel);
    await publish(n1, channel, ...range(11, 16));
    assertHas((await connect(t, n3, { format }).subscribe(channel, { since })).reply, { recovered: false });
  });

  it("a lost or unknown position is not recovered, and nothing is replayed", async (t) => {
    const channel = unique();
    await createTopic(n1, channel, { retain_count: 2 });
    const { epoch } = await publish(n1, channel, ...range(1, 5));
    const positions = [{ epoch, offset: 2 }, { epoch, offset: 99 }, ...["1", "xyz", "_"].map((other) => ({ epoch: other, offset: 4 }))];
    const readers = await Promise.all(positions.map((since) => connect(t, n2, { format }).subscribe(channel, { since })));
    await publish(n1, channel, 6);
    for (const reader of readers) {
      assertHas(reader.reply, { wasRecovering: true, recovered: false, streamPosition: { epoch, offset: 5 } });
      await reader.receives([6]);
    }
  });

  it("getState is called again when its position is lost", async (t) => {
    const channel = unique();
    await createTopic(n1, channel, { retain_count: 2 });
    const { epoch } = await publish(n1, channel, ...range(1, 5));
    const offsets = [1, 3];
    const reader = await connect(t, n3, { format }).subscribe(channel, { getState: async () => ({ epoch, offset: offsets.shift() }) });
    assertHas(reader.reply, { recovered: true });
    await reader.receives([4, 5]);
  });

  it("history_remove keeps the subscribers and the epoch, and no node serves the old messages", async (t) => {
    const channel = unique();
    const readers = await Promise.all([edge, n2].map((node) => connect(t, node, { format }).subscribe(channel)));
    const { epoch } = await publish(n1, channel, 1);
    for (const number of range(2, 10)) {
      await api(n3, "history_remove", { channel });
      assert.deepEqual(await publish(n1, channel, number), { epoch, offset: number });
      for (const reader of readers) await reader.receives(range(1, number));
    }
    for (const reader of readers) assert.equal(reader.named("subscribed").length, 1);
    for (const node of cluster.nodes) {
      const { publications } = await api(node, "history", { channel, limit: -1, since: { epoch, offset: 0 } });
      assert.deepEqual(publications.map(({ data }) => data), [10]);
    }
    for (const [offset, recovered] of [[8, false], [9, true]]) {
      assertHas((await connect(t, edge, { format }).subscribe(channel, { since: { epoch, offset } })).reply, { recovered });
    }
  });

  it("after the deletion of a topic, subscribers return and learn of the loss", async (t) => {
    const channel = unique();
    const reader = await connect(t, edge, { format }).subscribe(channel);
    const serverSide = connect(t, n2, { format, token: sign({ sub: "anna", channels: [channel] }) });
    await serverSide.event("subscribed");
    const both = [reader, serverSide];
    await publish(n1, channel, 1);
    for (const each of both) await each.receives([1]);
    await deleteTopic(channel);
    await reader.event("subscribing", ({ code }) => code === 2500);
    for (const each of both) assertHas(await each.event("subscribed"), { wasRecovering: true, recovered: false });
    await publish(n1, channel, 2);
    for (const each of both) await each.receives([1, 2]);
  });

  it("the Dart SDK, which subscribes again only after a reconnect, is made to reconnect by a gap", async (t) => {
    const channel = unique();
    await publish(n1, channel, 1);
    const client = connect(t, n2, { format, name: "dart" });
    const reader = await client.subscribe(channel);
    await deleteTopic(channel);
    assertHas(await reader.event("subscribed"), { recovered: false });
    assert.equal(client.named("connected").length, 2);
  });

  it("a deleted message is not replayed, and does not prevent recovery", async (t) => {
    const channel = unique();
    const { epoch } = await publish(n1, channel, 1, 2, 3);
    await n1.call("messages", { topic: channel, position: `${epoch}-2` }, { method: "DELETE" });
    const reader = await connect(t, n2, { format }).subscribe(channel, { since: { epoch, offset: 0 } });
    await publish(n1, channel, 4);
    await reader.receives([1, 3, 4]);
  });

  for (const claim of ["channels", "subs"]) {
    it(`the token's ${claim} are subscribed and recovered`, async (t) => {
      const channel = unique("secret.");
      const balancer = await balance(t, [n3]);
      const token = sign({ sub: "anna", [claim]: claim === "subs" ? { [channel]: {} } : [channel] });
      const client = connect(t, balancer, { format, token });
      assertHas(await client.event("subscribed"), { channel, recoverable: true });
      await publish(n1, channel, 1);
      await client.receives([1]);
      await balancer.offline(() => publish(n1, channel, 2, 3));
      assertHas(await client.event("subscribed"), { channel, recovered: true });
      await client.receives([1, 2, 3]);
    });
  }
}
