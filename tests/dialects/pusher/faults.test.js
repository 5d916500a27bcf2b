// pusher-js with the plugin, while nodes crash, restart and lose their majority.

import assert from "node:assert/strict";
import { RESTARTS, balance, releaseTest, startCluster, traffic, until } from "../harness.js";
import { assertExact } from "../outcomes.js";
import { backend, connect, connectRaw, dial, Events, named, SUCCEEDED, toml } from "./app.js";
import { changes } from "./presence.js";

const { nodes, edge, addEdge, restartEach, withoutQuorum } = await startCluster({ toml });
const stable = await addEdge();

for (const { signal, fault, declare } of RESTARTS) {
  declare(`pusher-js gets every acked event once and in order through ${fault}`, async (t) => {
    const names = ["cache-", "private-encrypted-", "presence-", "#server-to-user-"].map((prefix) => prefix + signal);
    async function start(target, user_id) {
      const client = connect(t, target, { resumes: true, member: { user_id }, user: { id: signal } });
      const readers = await Promise.all(names.map((name) => (name.startsWith("#") ? client.signIn() : client.subscribe(name))));
      return { ...client, readers };
    }
    // Each node has a client, which then moves to another node. All subscribe before the first event.
    const balancers = await Promise.all(nodes.map((_, index) => balance(t, [...nodes.slice(index), stable])));
    const moving = await Promise.all(balancers.map((balancer) => start(balancer, "moving")));
    const [observer, neighbour, absent] = await Promise.all([start(stable, "observer"), start(stable, "neighbour"), start(stable, "absent")]);
    const publish = (data, node) => backend(node).triggerBatch(names.map((channel) => ({ channel, name: "n", data })));

    let acked;
    await absent.offline(async () => {
      const load = traffic(t, nodes, publish, { retry: false });
      await load.more();
      await restartEach(signal, async () => {
        const last = await load.more();
        for (const { readers } of moving) await readers[0].through(last);
      });
      await load.more(1);
      acked = await load.stop();
    });

    for (const { readers, frames } of [...moving, observer, neighbour, absent]) {
      for (const reader of readers) assertExact(await reader.through(acked.at(-1)), acked);
      assert.deepEqual(frames.all.filter(({ event }) => /gap|subscription_error/.test(event)), []);
    }
    for (const { codes } of moving) assert.ok(codes.all.includes(signal === "SIGTERM" ? 4200 : 1006), `${codes.all}`);

    // Leader changes neither repeat a success, nor make a member flicker, nor stop client events.
    assert.equal(observer.frames.all.filter(named(SUCCEEDED)).length, names.length);
    assert.match(changes(observer).filter((change) => /neighbour|observer/.test(change)).join(), /^(\+neighbour)?$/);
    neighbour.readers[2].source.trigger("client-n", "still here");
    await observer.readers[2].through("still here");
  });
}

releaseTest("without a majority, clients get 4100 and later recover, and the members of a dead node leave", async (t) => {
  const room = await connect(t, stable, { member: { user_id: "staying" } }).subscribe("presence-outage");
  await (await connectRaw(t, nodes[1])).join("presence-outage", { user_id: "lost" });
  await room.take("pusher:member_added");
  const client = connect(t, edge);
  await client.reaches("connected");

  const reader = await withoutQuorum(async (survivor) => {
    const reader = new Events(client.pusher.subscribe("outage"));
    await assert.rejects(backend(survivor).trigger("unstored", "n", 1), ({ status }) => [503, 504].includes(status));
    assert.equal(await client.codes.next(), 4100);
    // A node that starts now cannot become ready.
    await survivor.kill();
    await survivor.start();
    const raw = await dial(t, survivor);
    raw.send({ event: "pusher:subscribe", data: { channel: "outage" } });
    assert.equal(await raw.closed(), 4100);
    await assert.rejects(backend(survivor).trigger("unstored", "n", 1), { status: 503 });
    return reader;
  });

  assert.equal((await reader.next()).event, "pusher:subscription_succeeded");
  await backend(edge).trigger("outage", "n", 1);
  assert.deepEqual(await reader.through(1), [1]);
  await until("the member to leave", () => Object.keys(room.source.members.members).join() === "staying", 120_000);
});
