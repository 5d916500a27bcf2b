// Kills the relay's node, PostgreSQL, or both, during traffic, and counts the rows that were lost or published twice.
// Every second kill comes between the publishing of rows and their deletion. A kill takes several seconds.
// Usage: node outbox-kills.js [KILLS=100] [TRANSACTIONS_PER_SECOND=20]

import { setTimeout as sleep } from "node:timers/promises";
import { Postgres } from "../outbox/postgres.js";
import { BLOCKED, blockDeletes, retainAll, startShop } from "../outbox/shop.js";
import { report, restart, shardLeader, startDefaultCluster } from "./support.js";

const [kills = 100, rate = 20] = process.argv.slice(2).map(Number);

const postgres = await Postgres.create();
const database = await postgres.database("shop");
await database.createTables();
const cluster = await startDefaultCluster({ FANFARE_OUTBOX__URL: database.url() });
try {
  await retainAll(cluster);
  const shop = await startShop(database, "orders", rate);
  for (let kill = 1; kill <= kills; kill += 1) {
    const leader = await shardLeader(cluster, 0);
    const victims = [[leader, postgres], [leader], [postgres], [leader], [postgres]][kill % 5];
    const unblock = kill % 2 === 0 && (await blockDeletes(database));
    await (unblock ? database.waitFor(BLOCKED) : sleep(Math.random() * 200));
    await Promise.all(victims.map((victim) => victim.kill()));
    if (unblock) await unblock(victims.includes(postgres) ? "" : `SELECT pg_terminate_backend(pid) FROM (${BLOCKED}) blocked`);
    await restart(cluster, ...victims);
    if (victims.includes(postgres)) await shop.reconnect();
    await shop.progress();
    console.log(`kill ${kill}: ${victims.map(({ name }) => name ?? "PostgreSQL").join(" and ")}`);
  }
  const { rows, lost, extra, misplaced } = await shop.finish(cluster.nodes[0]);
  report(`committed during ${kills} kills`, rows, "rows");
  report("lost", lost, "rows", { max: 0 });
  report("published twice, or after a rollback", extra, "rows", { max: 0 });
  report("out of order", misplaced, "rows", { max: 0 });
} finally {
  await cluster.stop();
  await postgres.stop();
}
