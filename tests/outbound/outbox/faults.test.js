// The outbox keeps its promises while nodes and PostgreSQL fail. The nodes connect through PgBouncer.

import assert from "node:assert/strict";
import { test } from "node:test";
import { metric, range, releaseTest, restart, shardLeader, startCluster } from "../support.js";
import { Postgres } from "./postgres.js";
import { BLOCKED, blockDeletes, insert, payloads, retainAll, startShop, status } from "./shop.js";

const postgres = await Postgres.create();
const database = await postgres.database("shop");
await database.sql("ALTER ROLE fanfare SET default_transaction_isolation = serializable; ALTER ROLE fanfare SET synchronous_commit = off");
// Each round that fails without the tables would shrink the next one, and the first test needs a round of 50 rows.
await database.createTables();
const cluster = await startCluster({ env: { FANFARE_OUTBOX__URL: database.url("sslmode=disable", await postgres.startPooler()) } });
test.after(() => postgres.stop());
await retainAll(cluster, "--dedup-age=1s");

/** Keeps a deletion that is waiting from succeeding after its node has gone. */
const abortDeletes = () => database.sql(`SELECT pg_terminate_backend(pid) FROM (${BLOCKED}) blocked`);

async function expectOnce(topic, count) {
  await database.drained();
  assert.deepEqual(await payloads(cluster.edge, topic), range(1, count));
  assert.equal(await database.sql("SELECT count(*) FROM fanfare_outbox"), "0");
}

test("O1: rows are published once when DELETE is blocked beyond dedup_age, and the leader and PostgreSQL are killed", async () => {
  await blockDeletes(database);
  await database.sql(`${insert("once", 1, 50)} BEGIN; ${insert("once", -1)} ROLLBACK`);
  await database.waitFor(BLOCKED);
  await database.sql(insert("once", 51, 60));
  const { node } = await status(cluster, { state: "failing", waiting: 60, last_error: /lock timeout/ });
  const leader = cluster.nodes.find(({ name }) => name === node);
  assert.equal(await metric(leader, "fanfare_outbox_waiting"), 60);

  await leader.kill();
  await abortDeletes();
  await shardLeader(cluster, 0);
  await database.waitFor(BLOCKED);
  assert.deepEqual(await payloads(cluster.edge, "once"), range(1, 50));

  await postgres.kill();
  await restart(cluster, leader);
  await postgres.start();
  await expectOnce("once", 60);
  await status(cluster, { state: "ok", waiting: 0, last_error: null });
});

test("O2: concurrent transactions are published in commit order when the leader and PostgreSQL are killed", async () => {
  const shop = await startShop(database, "orders", 30);
  await shop.progress();
  const leader = await shardLeader(cluster, 0);
  await leader.kill();
  await shop.progress();
  await postgres.kill();
  await Promise.all([postgres.start(), restart(cluster, leader)]);
  await shop.reconnect();
  await shop.progress();
  const { rows, ...errors } = await shop.finish(cluster.edge);
  assert.deepEqual(errors, { lost: 0, extra: 0, misplaced: 0 }, `of ${rows} rows`);
});

releaseTest("a node that is paused with rows in its socket holds nothing up, and repeats nothing once their keys are forgotten", async () => {
  const leader = await shardLeader(cluster, 0);
  // The relay's own lock holds the query that takes rows until the node is paused.
  const commit = await database.begin("SELECT pg_advisory_xact_lock(x'66616e66'::int, 'fanfare_outbox_queue'::regclass::oid::int)");
  await database.sql(insert("paused", 1, 4_300));
  await database.waitFor("SELECT FROM pg_locks WHERE NOT granted");
  leader.process.kill("SIGSTOP");
  try {
    await commit();
    await database.drained();
  } finally {
    leader.process.kill("SIGCONT");
  }
  await restart(cluster);
  await cluster.cli("cluster", "transfer", "0", leader.name);
  await database.sql(insert("paused", 4_301));
  await expectOnce("paused", 4_301);
});

releaseTest("rows wait while the cluster has no majority", async () => {
  await cluster.withoutQuorum(() => database.sql(insert("waiting", 1, 20)));
  await expectOnce("waiting", 20);
});

test("an edge node reports a leader that has no outbox.url", async () => {
  const [node] = cluster.nodes;
  await node.kill("SIGTERM");
  node.env = {};
  await restart(cluster, node);
  await cluster.cli("cluster", "transfer", "0", node.name);
  const edge = { cli: (...args) => cluster.cli(...args, "--grpc", cluster.edge.grpc) };
  await status(edge, { state: "failing", node: node.name, last_error: /has no `outbox.url`/ });
});
