// Tables that are not as the relay expects them: other privileges, triggers, encodings and schemas.

import assert from "node:assert/strict";
import { dirname } from "node:path";
import { metric, range, remarks, until } from "../support.js";
import { fanfare, startNode, startWithTables } from "./node.js";
import { launch } from "./postgres.js";
import { FIRST_SCHEMA, insert, manualExamples, messages, payloads, retainAll, status } from "./shop.js";

/** @param {string} text */
const example = (text) => manualExamples().find(({ code }) => code.includes(text)).code;

/**
 * @param {import("../../browser/console/nodes.js").Node} node
 * @param {RegExp} pattern
 */
const hasRemark = async (node, pattern) => (await remarks(node)).some((text) => pattern.test(text));

/** @type {Record<string, (t: import("node:test").TestContext, postgres: import("./postgres.js").Postgres) => Promise<void>>} */
export const stories = {
  async "rows that PostgreSQL cannot convert stay with their error, and the others are published in order"(t, postgres) {
    const { database, node } = await startWithTables(t, postgres, "western", "ENCODING 'WIN1252' LOCALE 'C'");
    const bad = String.raw`INSERT INTO fanfare_outbox (topic, data) VALUES ('names', convert_from('\x22c38122', 'WIN1252')::json);`;
    await database.sql(`BEGIN; ${bad} ${insert("names", 1, 200)} ${bad.repeat(20)} ${insert("names", 201, 210)} COMMIT`);
    await database.drained();
    assert.deepEqual(await payloads(node, "names"), range(1, 210));
    assert.match(await database.sql("SELECT DISTINCT error FROM fanfare_outbox"), /^invalid_payload: .*0x81[^\n]*$/);
    await status(node, { state: "ok", waiting: 0, failed: 21 });
    assert.match(node.log, /rows cannot be published.*key/);
  },

  async "a row that a foreign key keeps is published once, and stops no other"(t, postgres) {
    const { database, node } = await startWithTables(t, postgres, "kept");
    await database.sql(`CREATE TABLE audit (key uuid REFERENCES fanfare_outbox);
      BEGIN; ${insert("kept", 1, 9)} INSERT INTO audit SELECT key FROM fanfare_outbox WHERE data::text = '4'; COMMIT; ${insert("kept", 10)}`);
    await database.drained();
    assert.deepEqual(await payloads(node, "kept"), range(1, 10));
    assert.match(await database.sql("SELECT data, error FROM fanfare_outbox"), /^4\|published: .*foreign key[^\n]*$/);
  },

  async "an idle relay writes nothing, and a round that exceeds its time limit shrinks"(t, postgres) {
    const { database, node } = await startWithTables(t, postgres, "slow");
    await retainAll(node);
    await database.sql(`CREATE FUNCTION slow() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
        PERFORM nextval('updates');
        IF (SELECT count(*) FROM marked) > 300 THEN RAISE query_canceled; END IF;
        RETURN NULL;
      END $$;
      CREATE SEQUENCE updates; GRANT USAGE ON updates TO fanfare;
      CREATE TRIGGER slow AFTER UPDATE ON fanfare_outbox_queue REFERENCING NEW TABLE AS marked EXECUTE FUNCTION slow()`);
    // A request for the status waits for a round.
    await status(node, { state: "ok" });
    assert.equal(await database.sql("SELECT is_called FROM updates"), "f");
    await database.sql(insert("slow", 1, 700));
    await database.drained();
    assert.deepEqual(await payloads(node, "slow"), range(1, 700));
    assert.match(node.log, /query_canceled.*the oldest row has the key/);
  },

  async "an idle relay reports a server on which it could not write"(t, postgres) {
    const { database, node } = await startWithTables(t, postgres, "readonly");
    await database.sql("REVOKE UPDATE ON fanfare_outbox_queue FROM fanfare");
    await status(node, { state: "failing", last_error: /permission denied/ });
    await database.sql("ALTER ROLE fanfare IN DATABASE readonly SET default_transaction_read_only = on");
    await status(node, { state: "failing", last_error: /must name the primary/ });
  },

  async "rows without an entry in the queue are reported, with their age, until they are queued"(t, postgres) {
    const { database, node } = await startWithTables(t, postgres, "unqueued");
    await database.sql(`SET session_replication_role = replica; ${insert("unqueued", 2)} RESET session_replication_role; ${insert("unqueued", 1)}`);
    await status(node, { state: "failing", waiting: 1, last_error: /not in `fanfare_outbox_queue`/ });
    assert.ok(await hasRemark(node, /not in `fanfare_outbox_queue`/));
    await until("an age", async () => (await metric(node, "fanfare_outbox_oldest_age_seconds")) > 0);
    await database.sql(example("INSERT INTO fanfare_outbox_queue"));
    await status(node, { state: "ok", waiting: 0 });
    assert.deepEqual(await payloads(node, "unqueued"), [1, 2]);
    assert.equal(await metric(node, "fanfare_outbox_oldest_age_seconds"), 0);
    assert.ok(!(await hasRemark(node, /outbox/)));
  },

  async "new tables keep no default privileges, and work after their schema is renamed"(_, postgres) {
    const database = await postgres.database("private");
    await database.sql(`CREATE ROLE "Web api"; ALTER DEFAULT PRIVILEGES GRANT ALL ON TABLES TO "Web api", PUBLIC;
      ALTER DEFAULT PRIVILEGES GRANT ALL ON SEQUENCES TO "Web api"`);
    await database.createTables();
    const allowed = `SELECT relname FROM pg_class WHERE relname LIKE 'fanfare%' AND relkind IN ('r', 'S')
      AND has_table_privilege('Web api', oid, 'SELECT, INSERT, UPDATE, DELETE, TRUNCATE, TRIGGER')`;
    assert.equal(await database.sql(allowed), "");
    await database.sql(`ALTER SCHEMA public RENAME TO "Old shop"; INSERT INTO "Old shop".fanfare_outbox (topic, data) VALUES ('a', '1')`);
    assert.equal(await database.sql('SELECT count(*) FROM "Old shop".fanfare_outbox_queue'), "1");
  },

  async "tables of the first schema work, and their weaknesses are reported until they are repaired"(t, postgres) {
    const database = await postgres.database("first");
    await database.sql(`CREATE ROLE anon; CREATE SCHEMA "My shop"; ALTER DATABASE first SET search_path = "My shop", moved;
      SET search_path = "My shop"; GRANT USAGE ON SCHEMA "My shop" TO anon, fanfare;
      ALTER DEFAULT PRIVILEGES GRANT ALL ON TABLES TO anon, fanfare; ${FIRST_SCHEMA} ${insert("first", 1)}`);
    const node = await startNode(t, database.url());
    await status(node, { state: "ok", waiting: 0 });
    assert.ok(await hasRemark(node, /`anon` may insert/));
    await database.sql('REVOKE ALL ON fanfare_outbox, fanfare_outbox_queue FROM anon; ALTER SCHEMA "My shop" RENAME TO moved');
    await status(node, { state: "failing", last_error: /schema was renamed/ });
    const env = { ...database.env, DATABASE_URL: "first", PATH: `${dirname(process.env.FANFARE_BIN)}:${database.env.PATH}` };
    await launch("bash", ["-c", example("REPLACE FUNCTION")], { env }).exited;
    await database.sql(insert("first", 2));
    await status(node, { state: "ok", waiting: 0 });
    assert.deepEqual(await payloads(node, "first"), [1, 2]);
    assert.ok(!(await hasRemark(node, /outbox/)));
  },

  async "an older table gets the optional columns while the relay runs, and keeps its privileges"(t, postgres) {
    const database = await postgres.database("older");
    await database.sql(`${FIRST_SCHEMA} GRANT SELECT, UPDATE, DELETE ON fanfare_outbox, fanfare_outbox_queue TO fanfare; ${insert("older", 1)}`);
    const node = await startNode(t, database.url());
    await database.drained();
    // By default, psql continues after the statements that fail because their objects exist.
    await database.sql(`\\set ON_ERROR_STOP 0\n${await fanfare({}, "outbox", "schema")}`);
    await database.sql("INSERT INTO fanfare_outbox (topic, data, author) VALUES ('older', '2', 'anna')");
    await database.drained();
    assert.deepEqual((await messages(node, "older")).map(({ data, by }) => [data, by]), [[1, undefined], [2, "anna"]]);
  },

  async "the statements of ORMs work with the manual's privileges, also with `data` as jsonb"(t, postgres) {
    const { database, node } = await startWithTables(t, postgres, "orm");
    const grants = example("GRANT INSERT").replaceAll(/\bapp\b/g, "orm");
    await database.sql(`CREATE ROLE orm; ${grants} ALTER TABLE fanfare_outbox ALTER data TYPE jsonb; SET ROLE orm;
      INSERT INTO fanfare_outbox (topic, data, event, error) VALUES ('orm', '1', '', '') RETURNING key`);
    await database.drained();
    assert.deepEqual(await payloads(node, "orm"), [1]);
  },
};
