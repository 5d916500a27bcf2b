// Runs the SQL of docs/ai.md with the interface of the package `pg`, on SQLite.

import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { DatabaseSync } from "node:sqlite";
import { blocksOf } from "./node.js";

export const databaseIn = (file) => ({
  file,
  async query(sql, values = []) {
    using db = new DatabaseSync(file, { timeout: 30_000 });
    const rows = db.prepare(sql).all(Object.fromEntries(values.map((value, index) => [`$${index + 1}`, value])));
    return { rows: rows.map((row) => ({ ...row, messages: JSON.parse(row.messages) })) };
  },
});

/** Creates a database with the guide's table, for the time of a test. */
export async function createDatabase(t) {
  const dir = mkdtempSync(join(tmpdir(), "fanfare-chats-")), database = databaseIn(join(dir, "chats"));
  t.after(() => rmSync(dir, { recursive: true, maxRetries: 3 }));
  await database.query(blocksOf("docs/ai.md").find(({ label }) => label === "sql schema.sql").code);
  return database;
}
