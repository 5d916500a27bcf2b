// What becomes of good and bad rows, and the examples of the manual.

import assert from "node:assert/strict";
import { dirname } from "node:path";
import { metric, range, until } from "../support.js";
import { fanfare, startNode, startWithTables } from "./node.js";
import { launch } from "./postgres.js";
import { BLOCKED, blockDeletes, insert, manualExamples, messages, payloads, retainAll, status } from "./shop.js";

const text = (length) => `to_json(repeat('x', ${length}))`;
const row = ({ topic = "'mixed'", data = "'0'", event = "NULL", tags = "NULL" }, key = "DEFAULT") =>
  `INSERT INTO fanfare_outbox (key, topic, data, event, tags) VALUES (${key}, ${topic}, ${data}, ${event}, ${tags});`;
const uuid = (number) => `'${String(number).padStart(32, "0")}'`;

const BAD_ROWS = [
  ...["''", "'a b'", "'a.*'", "'a..b'", "'$members.a'", "'$events.a'", "'café'", "repeat('a', 256)", "repeat('a', 1000000)"].map((topic) => ["invalid_topic", { topic }]),
  ...[70_000, 2_000_000, 20_000_000].map((length) => ["payload_too_large", { data: text(length) }]),
  ...["'$gap'", "'message'", "repeat('e', 5000)"].map((event) => ["invalid_argument", { event }]),
  ...["'[]'", `'"a"'`, `'{"a":1}'`, `'{"a":null}'`, `'{"A":"b"}'`, `json_build_object('a', ${text(257)})`, `json_build_object('a', ${text(100_000)})`].map((tags) => ["invalid_argument", { tags }]),
  ["invalid_argument", { tags: "(SELECT jsonb_object_agg(n, ''::text) FROM generate_series(1, 17) n)" }],
  ["invalid_argument", { topic: "'typing.7'" }],
  ["invalid_payload", { data: "(repeat('[', 2000) || repeat(']', 2000))::json" }],
  ["invalid_payload", { data: String.raw`E'"\xff"'` }],
  ["invalid_payload", { topic: "'inbox.7'", data: String.raw`'{"notification":{"title":"a","it''s \\ é \u0000":1}}'` }],
];

export const stories = {
  async "a bad row stays with its error, and the rows after it are published"(t, postgres) {
    // Only this encoding can store invalid UTF-8.
    const { database, node } = await startWithTables(t, postgres, "bad", "ENCODING 'SQL_ASCII'");
    await node.cli("topic", "set", "typing.*", "--class=ephemeral", "--yes");
    await node.cli("topic", "set", "inbox.*", "--push-after=1s");
    const statements = BAD_ROWS.map(([, columns], index) => row(columns, uuid(index)) + insert("mixed", index + 1));
    await database.sql(`BEGIN; ${row({})} DELETE FROM fanfare_outbox; ${statements.join("\n")} COMMIT`);
    await database.drained();
    assert.deepEqual(await payloads(node, "mixed"), range(1, BAD_ROWS.length));
    const failed = await database.rows("SELECT error FROM fanfare_outbox ORDER BY key");
    assert.deepEqual(failed.map(({ error }) => error.split(": ")[0]), BAD_ROWS.map(([code]) => code));
    const wanted = { state: "ok", node: "n1", waiting: 0, failed: BAD_ROWS.length, last_error: null };
    assert.deepEqual(await status(node, wanted), wanted);
    assert.equal(await metric(node, "fanfare_outbox_failed"), BAD_ROWS.length);
    assert.match(node.log, /WARN.*rows cannot be published/);
    assert.match(await node.cli("outbox", "status"), /^ok on n1: 0 waiting, \d+ failed\n.*SELECT/);
  },

  async "a row ends a topic, changes a value or names its author, and one for an ended topic fails alone"(t, postgres) {
    const { database, node } = await startWithTables(t, postgres, "actions");
    await node.cli("topic", "set", "run.*", "--end-after=1h");
    await node.cli("topic", "set", "board", "--state=own");
    await database.sql(`INSERT INTO fanfare_outbox (topic, data, ends, set_name, unset_name, author) VALUES
      ('run.1', '1', 'done', NULL, NULL, NULL), ('run.1', '2', NULL, NULL, NULL, NULL), ('run.2', '3', 'abandoned', NULL, NULL, NULL),
      ('board', '4', '', 'a', '', 'anna'), ('board', '5', NULL, 'b', NULL, NULL), ('board', '6', NULL, NULL, 'b', NULL),
      ('plain', '7', NULL, 'a', NULL, NULL)`);
    await database.drained();
    const [{ items: values }] = await node.call("state", { topic: "board" });
    assert.deepEqual(values.map(({ set, data, by }) => [set, data, by]), [["a", 4, "anna"]]);
    const [{ items: run }] = await node.call("poll", { topic: "run.1", from: "earliest" });
    assert.deepEqual(run.map(({ data, end }) => [data, end]), [[1, "done"]]);
    const failed = await database.rows("SELECT error FROM fanfare_outbox ORDER BY data::text");
    assert.deepEqual(failed.map(({ error }) => error.split(": ")[0]), ["topic_ended", "forbidden", "invalid_argument"]);
  },

  async "rows are exempt from a tenant's rate, and one over its quota fails alone"(t, postgres) {
    const { database, node } = await startWithTables(t, postgres, "quota");
    await node.cli("quota", "set", "t.*.>", "--topics=1", "--rate=1");
    await database.sql(insert("t.a.x", 1, 200));
    await database.drained();
    await until("the tenant to be full", async () => (await metric(node, "fanfare_tenants_full")) === 1);
    await database.sql(insert("t.a.new", 1) + insert("t.a.x", 201) + insert("t.b.x", 1));
    await database.drained();
    assert.deepEqual(await payloads(node, "t.a.x"), range(1, 201));
    assert.deepEqual(await payloads(node, "t.b.x"), [1]);
    const failed = await database.rows("SELECT error FROM fanfare_outbox");
    assert.equal(failed.length, 1);
    assert.match(failed[0].error, /^limit_exceeded: the tenant `t\.a` /);
  },

  async "an open transaction delays nothing, and needs only INSERT"(t, postgres) {
    const { database, node } = await startWithTables(t, postgres, "open");
    await database.sql("CREATE ROLE writer; GRANT INSERT ON fanfare_outbox, fanfare_outbox_queue TO writer");
    const commit = await database.begin(`SET ROLE writer; ${insert("late", 2)}`);
    const commitNumbered = await database.begin(`SET CONSTRAINTS ALL IMMEDIATE; ${insert("late", 3)}`);
    for (const step of [() => database.sql(insert("late", 1)), commit, commitNumbered]) {
      await step();
      await database.drained();
    }
    // A restored database gives out the same numbers again.
    await database.sql(`ALTER TABLE fanfare_outbox_queue ALTER seq RESTART; ${row({ topic: "'late'", data: `'{"é":\n "😀"}'`, tags: "'null'" })}`);
    await database.drained();
    assert.deepEqual(await payloads(node, "late"), [1, 2, 3, { é: "😀" }]);
  },

  async "another role can insert into tables that are in their owner's schema"(_, postgres) {
    const database = await postgres.database("owned");
    await database.sql(`CREATE ROLE "Shop"; CREATE ROLE clerk; CREATE SCHEMA AUTHORIZATION "Shop"; SET ROLE "Shop";
      ${await fanfare({}, "outbox", "schema")}
      GRANT USAGE ON SCHEMA "Shop" TO clerk; GRANT INSERT ON fanfare_outbox, fanfare_outbox_queue TO clerk`);
    await database.sql(`SET ROLE clerk; INSERT INTO "Shop".fanfare_outbox (topic, data) VALUES ('owned', '1')`);
    assert.equal(await database.sql('SELECT count(*) FROM "Shop".fanfare_outbox_queue'), "1");
  },

  async "a round has at most 1,000 rows and 8 MiB, and they may be deleted by hand"(t, postgres) {
    const { database, node } = await startWithTables(t, postgres, "large");
    await retainAll(node, "--max-payload=1MiB");
    for (const [statements, taken] of [[insert("small", 1, 1_001), "1000"], [row({ data: text(1_000_000) }).repeat(9), "8"]]) {
      const unblock = await blockDeletes(database);
      await database.sql(`BEGIN; ${statements} COMMIT`);
      await database.waitFor(BLOCKED);
      assert.equal(await database.sql("SELECT count(*) FROM fanfare_outbox_queue WHERE taken"), taken);
      await unblock("DELETE FROM fanfare_outbox WHERE topic = 'small'; COMMIT");
      await database.drained();
    }
    assert.deepEqual(await payloads(node, "small"), range(1, 1_000));
    await status(node, { state: "ok", waiting: 0, failed: 0 });
  },

  async "the examples of the manual work"(t, postgres) {
    const database = await postgres.database("manual");
    const node = await startNode(t, database.url());
    await status(node, { state: "failing", last_error: /"fanfare_outbox" does not exist.*fanfare outbox schema/ });
    await database.sql("CREATE ROLE app; CREATE TABLE orders (id int, state text)");
    const env = { ...node.variables, ...database.env, DATABASE_URL: "manual", PATH: `${dirname(process.env.FANFARE_BIN)}:${database.env.PATH}` };
    for (const { language, code } of manualExamples()) {
      if (language === "sql") {
        await database.sql(code);
        if (code.startsWith("BEGIN")) await database.sql(row({ topic: "'orders 8'", data: "'8'" }));
        await database.drained();
      } else {
        // The Kafka consumer repeats its request, as after a crash.
        const shell = launch("bash", ["-eo", "pipefail", "-c", code.repeat(code.includes("curl") ? 2 : 1)], { env });
        await shell.exited;
        assert.equal(shell.exitCode, 0, shell.log);
      }
    }
    const [{ data, content_type: type, event, tags, by }] = await messages(node, "orders.7");
    assert.deepEqual([data, type, event, tags, by], [{ state: "paid" }, "application/json", "paid", { shop: "berlin" }, undefined]);
    assert.deepEqual(await payloads(node, "orders.8"), [8]);
    assert.deepEqual(await payloads(node, "orders.9"), [{ state: "paid" }, { state: "shipped" }]);
  },
};
