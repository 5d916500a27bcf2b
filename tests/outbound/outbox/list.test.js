// Runs the SQL and the JavaScript of docs/database-list.md, and compares its pages with the database.

import assert from "node:assert/strict";
import { mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { fileURLToPath, pathToFileURL } from "node:url";
import { isDeepStrictEqual } from "node:util";
import { BACKEND, SECRET } from "../../browser/console/nodes.js";
import { until } from "../../launcher/process.js";
import { startWithTables } from "./node.js";
import { Postgres } from "./postgres.js";

const GUIDE = readFileSync(new URL("../../../docs/database-list.md", import.meta.url), "utf8");
const USERS = [1, 2, 3];
/** Each transaction makes one random change and stays open for a moment. A tenth are rolled back. */
const WRITERS = String.raw`\set kind random(1, 12)
  \set project random(1, 3)
  \set user random(1, 3)
  \set delay random(0, 20)
  BEGIN;
  \if :kind <= 3
    INSERT INTO tasks (project, title) VALUES (:project, 'new');
  \elif :kind <= 7
    UPDATE tasks SET title = md5(title) WHERE id = (SELECT id FROM tasks ORDER BY random() LIMIT 1);
  \elif :kind <= 9
    UPDATE tasks SET project = :project WHERE id = (SELECT id FROM tasks ORDER BY random() LIMIT 1);
  \elif :kind = 10
    DELETE FROM tasks WHERE id = (SELECT id FROM tasks ORDER BY random() LIMIT 1);
  \elif :kind = 11
    INSERT INTO members SELECT :project, :user WHERE :user > 1 ON CONFLICT DO NOTHING;
  \else
    DELETE FROM members WHERE project = :project AND user_id = :user AND user_id > 1;
  \endif
  \sleep :delay ms
  \if :delay % 10 = 9
    ROLLBACK;
  \else
    COMMIT;
  \endif
`;

const blocks = (language) => Array.from(GUIDE.matchAll(new RegExp(`^\`\`\`${language}\\n(.*?)^\`\`\``, "gms")), ([, code]) => code);

/** Writes the guide's modules into a project, and returns a function that imports one. */
function project(t) {
  const dir = mkdtempSync(join(tmpdir(), "fanfare-list-"));
  t.after(() => rmSync(dir, { recursive: true }));
  mkdirSync(join(dir, "node_modules"));
  symlinkSync(fileURLToPath(new URL("../../../clients/js", import.meta.url)), join(dir, "node_modules/fanfare-client"));
  writeFileSync(join(dir, "package.json"), '{"type":"module"}');
  for (const code of blocks("js")) {
    const name = /^\/\/ (\S+)/.exec(code)[1];
    // Each page has its own login, and so its own `fetch`.
    writeFileSync(join(dir, name), name === "list.js" ? `${code}let fetch; export const setFetch = (own) => { fetch = own; };` : code);
  }
  return (name, query = "") => import(`${pathToFileURL(join(dir, name))}${query}`);
}

/** Returns the part of a node-postgres pool that the guide uses. */
const pool = (database) => ({
  query: async (text, values = []) => ({ rows: await database.rows(text.replace(/\$(\d)/g, (_, n) => `'${values[n - 1]}'`)) }),
});

test("a list stays in step with its database", async (t) => {
  const postgres = await Postgres.create();
  t.after(() => postgres.stop());
  const { database, node } = await startWithTables(t, postgres, "list");
  await database.sql(`${blocks("sql").join("")}
    INSERT INTO projects VALUES (1), (2), (3), (4);
    INSERT INTO members VALUES (1, 1), (2, 1), (2, 2), (3, 3);
    INSERT INTO tasks (project, title) SELECT 1 + n % 4, 'first' FROM generate_series(1, 20) n`);
  // The first members' messages would make a page load twice.
  await database.drained();
  Object.assign(process.env, { FANFARE_URL: node.url, FANFARE_TOKEN: BACKEND, FANFARE_AUTH__SECRET: SECRET });
  const load = project(t), db = pool(database);
  const { loadTasks, tokenFor } = await load("tasks.js");
  let opened = 0;

  /** Opens a page until the end of `story`. `route` responds to its requests for the list. */
  async function open(story, user, route = () => loadTasks(db, user)) {
    const { followTasks, setFetch } = await load("list.js", `?page=${opened += 1}`);
    const page = { user, renders: [], loads: [] };
    setFetch(async (path) => {
      if (path === "/push-token") return Response.json(await tokenFor(user));
      const atLeast = new URL(path, node.url).searchParams.get("at_least");
      page.loads.push(atLeast);
      return Response.json(await route(atLeast));
    });
    story.after(followTasks(node.url, user, (tasks) => page.renders.push(tasks.toSorted((a, b) => a.id - b.id))));
    await until("the first list", () => page.renders.length > 0);
    return page;
  }

  async function equalTheDatabase(...pages) {
    await database.drained();
    for (const { user, renders } of pages) {
      const wanted = await database.rows(`SELECT * FROM tasks WHERE project IN (SELECT project FROM members WHERE user_id = ${user}) ORDER BY id`);
      await until(`the list of user ${user}`, () => isDeepStrictEqual(renders.at(-1), wanted)).catch(() => assert.deepEqual(renders.at(-1), wanted));
    }
  }

  async function rename(title) {
    await database.sql(`UPDATE tasks SET title = '${title}' WHERE project = 1`);
    await database.drained();
  }

  await t.test("changes between the position and the rows never take a row back", async (t) => {
    let renamed;
    const racing = { query: (...query) => (renamed ??= rename("second").then(() => rename("third"))).then(() => db.query(...query)) };
    const page = await open(t, 1, () => loadTasks(racing, 1));
    await rename("fourth");
    await equalTheDatabase(page);
    assert.deepEqual(new Set(page.renders.flat().filter(({ project }) => project === 1).map(({ title }) => title)), new Set(["third", "fourth"]));
  });

  await t.test("a change right after the rows were read arrives", async (t) => {
    const racing = { query: (...query) => db.query(...query).finally(() => rename("late")) };
    await equalTheDatabase(await open(t, 1, () => loadTasks(racing, 1)));
  });

  await t.test("a new member gets a change that was open when they joined, and loses the rows when they leave", async (t) => {
    const page = await open(t, 3);
    const commit = await database.begin("UPDATE tasks SET title = 'open' WHERE project = 4");
    const joined = database.sql("INSERT INTO members VALUES (4, 3)");
    const hasRows = () => page.renders.at(-1).some(({ project }) => project === 4);
    await until("the join to wait or arrive", async () => hasRows() || database.sql("SELECT pid FROM pg_locks WHERE NOT granted"));
    await Promise.all([commit(), joined]);
    await equalTheDatabase(page);
    await database.sql("DELETE FROM members WHERE project = 4");
    await equalTheDatabase(page);
  });

  await t.test("a cached list from before a gap is replaced", async (t) => {
    const { cachedTasks } = await load("cache.js");
    const cache = new Map(), old = await cachedTasks(cache, db, 1);
    await rename("trimmed");
    const { position } = await loadTasks(db, 1);
    await node.call("messages", { topic: "user.1.tasks", through: position }, { method: "DELETE" });
    await until("the gap", async () => (await node.call("poll", { topic: "user.1.tasks", from: old.position }))[0].items[0].type === "gap");
    const informed = await open(t, 1, (atLeast) => cachedTasks(cache, db, 1, atLeast));
    // This cache ignores the parameter, and its entry expires after two responses.
    const entries = [old, old];
    const ignorant = await open(t, 1, () => entries.pop() ?? loadTasks(db, 1));
    await equalTheDatabase(informed, ignorant);
    assert.deepEqual([informed.loads, ignorant.loads], [[null, position], [null, position, position]]);
  });

  await t.test("several pages follow random writes, changes of membership and a gap", async (t) => {
    const pages = await Promise.all(USERS.map((user) => open(t, user)));
    const writers = database.pgbench(WRITERS, "--client=4", "--transactions=100");
    await until("the first changes", () => pages[0].renders.length > 20);
    // The membership of user 1 never changes, so no reload could hide a lost change after this gap.
    await node.call("topics", { topic: "user.1.tasks" }, { method: "DELETE" });
    pages.push(...await Promise.all(USERS.map((user) => open(t, user))));
    await writers.exited;
    assert.equal(writers.exitCode, 0, writers.log);
    await equalTheDatabase(...pages);
    await until("the load after the gap", () => pages[0].loads.length > 1);
  });

  await t.test("a replica is used only while it is fresh", async (t) => {
    const { freshPool } = await load("replica.js");
    const standby = await postgres.startStandby();
    t.after(() => standby.stop());
    const replica = Object.create(database);
    replica.moveTo(standby);
    const fresh = freshPool(db, pool(replica));
    await until("a read from the replica", async () => (await fresh.query("SELECT pg_is_in_recovery() AS standby")).rows[0].standby);
    await replica.sql("SELECT pg_wal_replay_pause()");
    await rename("not replayed");
    await equalTheDatabase(await open(t, 1, () => loadTasks(fresh, 1)));
  });
});
