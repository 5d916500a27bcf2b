// Measures how fast the outbox drains a backlog, and the time from a commit to a subscriber.
// Usage: node outbox.js [ROWS=200000] [SECONDS=15] [RATES=20,1000,5000]

import assert from "node:assert/strict";
import { Postgres } from "../outbox/postgres.js";
import { status, subscribe } from "../outbox/shop.js";
import { percentile, report, startDefaultCluster } from "./support.js";

const [rows = 200_000, seconds = 15, rates = "20,1000,5000"] = process.argv.slice(2);
const TOPICS = 100;
const ROWS_PER_TRANSACTION = 10;

/** Inserts rows of about 100 bytes. Their time is that of the insert, so the latency includes the commit. */
const insert = (count) => `INSERT INTO fanfare_outbox (topic, data)
  SELECT 'orders.' || floor(random() * ${TOPICS}), json_build_array(extract(epoch FROM clock_timestamp()) * 1000, repeat('x', 75))
  FROM generate_series(1, ${count})`;

const postgres = await Postgres.create();
const database = await postgres.database("shop");
await database.createTables();
const cluster = await startDefaultCluster({ FANFARE_OUTBOX__URL: database.url() });
try {
  await status(cluster, { state: "ok" });
  for (const rate of rates.split(",").map(Number)) {
    const stream = await subscribe(cluster.nodes[1], Array.from({ length: TOPICS }, (_, index) => ["topic", `orders.${index}`]));
    const perSecond = rate / ROWS_PER_TRANSACTION;
    const perClient = Math.ceil((perSecond * seconds) / 4);
    const writers = database.pgbench(insert(ROWS_PER_TRANSACTION), "--client=4", `--rate=${perSecond}`, `--transactions=${perClient}`);
    const deadline = setTimeout(() => assert.fail(`rows are missing: ${writers.log}`), (4 * seconds + 60) * 1000);
    const [latencies, began] = [[], performance.now()];
    for await (const { data } of stream) {
      if (latencies.push(Date.now() - data[0]) === 4 * perClient * ROWS_PER_TRANSACTION) break;
    }
    clearTimeout(deadline);
    const reached = Math.round((1000 * latencies.length) / (performance.now() - began));
    report(`commit to subscriber at ${reached} rows a second, p99`, percentile(latencies, 0.99), "ms", { max: 250 });
  }

  await database.sql(insert(rows));
  const began = performance.now();
  await database.drained();
  report(`a backlog of ${rows} rows`, (1000 * rows) / (performance.now() - began), "rows a second", { min: 5_000 });
  assert.equal(await database.sql("SELECT count(*) FROM fanfare_outbox"), "0");
} finally {
  await cluster.stop();
  await postgres.stop();
}
