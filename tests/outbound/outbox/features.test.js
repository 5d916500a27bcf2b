// Runs the tests of rows, tables and connections against one PostgreSQL. Each has its own database and node.

import { test } from "node:test";
import * as connections from "./connections.js";
import { Postgres } from "./postgres.js";
import * as rows from "./rows.js";
import * as tables from "./tables.js";

test("the outbox", { concurrency: 6 }, async (t) => {
  const postgres = await Postgres.create();
  t.after(() => postgres.stop());
  const stories = Object.entries({ ...connections.stories, ...rows.stories, ...tables.stories });
  await Promise.all(stories.map(([title, story]) => t.test(title, (t) => story(t, postgres))));
});
