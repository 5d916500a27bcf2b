// A cluster of one node, for the tests that each need their own `outbox.url`.

import { execFile } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { BACKEND, Node, OPS_TOKEN } from "../../browser/console/nodes.js";
import { reservePorts } from "../../browser/ports.js";

export const fanfare = async (env, ...args) => (await promisify(execFile)(process.env.FANFARE_BIN, args, { env })).stdout;

/** Starts a node that ends with the test `t`, and waits until it is ready. */
export async function startNode(t, url, env = {}) {
  const dir = mkdtempSync(join(tmpdir(), "fanfare-outbox-"));
  const ports = await reservePorts(4);
  const node = new Node("n1", ports, dir, `127.0.0.1:${ports[0]}`, { env: { FANFARE_OUTBOX__URL: url, ...env } });
  t.after(async () => {
    await node.kill();
    rmSync(dir, { recursive: true, force: true });
  });
  node.variables = { FANFARE_URL: node.url, FANFARE_GRPC: node.grpc, FANFARE_TOKEN: BACKEND, FANFARE_OPS_TOKEN: OPS_TOKEN };
  node.cli = (...args) => fanfare(node.variables, ...args);
  await node.start();
  await node.cli("cluster", "init", "--ops", node.ops, "--shards", "1", "--wait", "2m");
  await node.passes("readyz");
  return node;
}

/** Creates a database with the outbox's tables, and starts a node for it. */
export async function startWithTables(t, postgres, name, options) {
  const database = await postgres.database(name, options);
  await database.createTables();
  return { database, node: await startNode(t, database.url()) };
}
