// How a node connects to PostgreSQL, and what the operator sees when it cannot.

import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { Balancer } from "../../clients/lib/balancer.mjs";
import { remarks, token, until } from "../support.js";
import { fanfare, startNode } from "./node.js";
import { Postgres } from "./postgres.js";
import { insert, payloads, status } from "./shop.js";

async function expectDelivery(database, node, topic) {
  await database.sql(insert(topic, 1, 2));
  await database.drained();
  assert.deepEqual(await payloads(node, topic), [1, 2]);
}

async function reconfigure(node, url, env) {
  assert.doesNotMatch(node.log, /s3cret/);
  await node.kill();
  node.env = { FANFARE_OUTBOX__URL: url, ...env };
  await node.start();
  await node.passes("readyz");
}

export const stories = {
  async "`cluster status` remarks on a lasting failure until it is fixed"(t, postgres) {
    const database = await postgres.database("policy");
    await database.createTables();
    await database.sql("ALTER TABLE fanfare_outbox ENABLE ROW LEVEL SECURITY");
    const node = await startNode(t, database.url());
    const remark = async () => (await remarks(node)).find((text) => text.includes("outbox"));
    assert.match(await until("a remark", async () => (await remark()) ?? sleep(2_000)), /row-level security/);
    await database.sql("ALTER TABLE fanfare_outbox OWNER TO fanfare");
    await expectDelivery(database, node, "fixed");
    await until("the remark to go", async () => !(await remark()));
  },

  async "a database that has moved is found, although its old server keeps running"(t, postgres) {
    const moved = await Postgres.create();
    t.after(() => moved.stop());
    const [before, after] = await Promise.all([postgres.database("moving"), moved.database("moving")]);
    await Promise.all([before.createTables(), after.createTables()]);
    const name = await Balancer.start([`127.0.0.1:${postgres.port}`]);
    t.after(() => name.stop());
    const node = await startNode(t, before.url("sslmode=disable", new URL(name.origin).host));
    await expectDelivery(before, node, "before");
    name.edges = [`127.0.0.1:${moved.port}`];
    await expectDelivery(after, node, "after");
    assert.doesNotMatch(node.log, /the outbox has failed/);
  },

  async "`verify-ca` accepts any name from its own authority, and channel binding works with RSA-PSS"(t) {
    const postgres = await Postgres.create();
    t.after(() => postgres.stop());
    const database = await postgres.database("named");
    await database.createTables();
    const ca = await postgres.reissue("project:instance", "basicConstraints=CA:FALSE", "-sha384", "-sigopt", "rsa_padding_mode:pss", "-sigopt", "rsa_pss_saltlen:digest");
    const node = await startNode(t, database.url(`sslmode=verify-full&sslrootcert=${ca}`));
    await status(node, { state: "failing", last_error: /not valid for name.*sslmode=verify-ca/ });
    await reconfigure(node, database.url("sslmode=verify-ca"), { FANFARE_OUTBOUND__CA_FILE: ca });
    await status(node, { state: "failing", last_error: /not valid for name/ });
    await reconfigure(node, database.url(`sslmode=verify-ca&sslrootcert=${ca}&channel_binding=require`));
    await expectDelivery(database, node, "named");
  },

  async "a connection that hangs is replaced, during a query and during the login"(t, postgres) {
    const database = await postgres.database("hanging");
    await database.createTables();
    const proxy = await Balancer.start([`127.0.0.1:${postgres.port}`]);
    t.after(() => proxy.stop());
    const node = await startNode(t, database.url("sslmode=disable", new URL(proxy.origin).host));
    await expectDelivery(database, node, "before");
    proxy.late = 3_600_000;
    await status(node, { state: "failing", last_error: /^cannot connect to PostgreSQL: no response/ });
    assert.match(node.log, /no response from PostgreSQL/);
    proxy.late = 0;
    await expectDelivery(database, node, "after");
  },

  async "TLS and the password are verified, and the URLs of providers work"(t, postgres) {
    const database = await postgres.database("secure");
    await database.createTables("My shop");
    await database.sql(`ALTER ROLE admin IN DATABASE secure SET search_path = "My shop"`);
    const [pooler, trusted] = [await postgres.startPooler(), `sslrootcert=${postgres.certificate}`];
    const node = await startNode(t, database.url(""));
    await status(node, { state: "failing", last_error: /sslrootcert=FILE/ });
    for (const [url, error] of [
      [database.url(trusted, `localhost:${postgres.port}`), /not valid for name/],
      [database.url(`${trusted}.missing`), /`sslrootcert`.*No such file/],
      [database.url(trusted, pooler), /does not support TLS.*sslmode=disable/],
      [database.url(trusted).replace("s3cret", "s3cret2"), /password authentication failed/],
    ]) {
      await reconfigure(node, url);
      await status(node, { state: "failing", last_error: error });
    }
    for (const [topic, url, env] of [
      ["binding", database.url("sslmode=require&channel_binding=require&schema=My%20shop"), { SSL_CERT_FILE: postgres.certificate }],
      ["quoted", `"jdbc:${database.url(`sslmode=verify-full&${trusted}&currentSchema=My%20shop`)}"\r\n`],
      ["pooled", database.url("sslmode=disable&pgbouncer=true&connection_limit=1&schema=My%20shop", pooler)],
    ]) {
      await reconfigure(node, url, env);
      await expectDelivery(database, node, topic);
    }
  },

  async "the outbox is off without a URL, and its status needs `admin`"(t) {
    const node = await startNode(t, "");
    await status(node, { state: "off", node: null, waiting: 0, failed: 0, last_error: null });
    const env = { ...node.variables, FANFARE_TOKEN: token("anna", { publish: [">"] }) };
    await assert.rejects(fanfare(env, "outbox", "status"), { code: 4, stderr: /forbidden/ });
  },

  async "the URL is checked, and never printed"() {
    const base = { FANFARE_CLUSTER: "shop", FANFARE_NAME: "n1", FANFARE_DATA: "data", FANFARE_SEEDS: "127.0.0.1:7070", FANFARE_INSECURE_OPEN: "true" };
    const env = (query) => ({ ...base, FANFARE_OUTBOX__URL: `postgres://app:s3cret@127.0.0.1/shop?${query}` });
    const shown = await fanfare(env(""), "config", "print");
    const { code, stderr } = await fanfare(env("sslmode=prefer"), "config", "check", "/dev/null").catch((error) => error);
    assert.equal(code, 2);
    assert.match(shown, /outbox/);
    assert.match(stderr, /outbox\.url.*`require`.*`disable`/);
    assert.doesNotMatch(shown + stderr, /s3cret/);
  },
};
