// A cluster of one node, for the tests that each need their own `outbox.url`.

import { execFile } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { BACKEND, Node, OPS_TOKEN } from "../../browser/console/nodes.js";
import { reservePorts } from "../../browser/ports.js";

export const fanfare = async (env, ...args) => (await promisify(execFile)(process.env.FANFARE_BIN, args, { env })).stdout;

/**
 * Returns a node that has not started yet, and that ends with the test `t`.
 * @param {import("node:test").TestContext} t
 * @param {string} url
 * @param {{env?: Record<string, string>, cluster?: string, binary?: string, name?: string, ports?: number[], seeds?: string}} settings
 */
export async function emptyNode(t, url, { env, cluster, binary = process.env.FANFARE_BIN, name = "n1", ports, seeds } = {}) {
  const dir = mkdtempSync(join(tmpdir(), "fanfare-outbox-"));
  ports ??= await reservePorts(4);
  const node = new Node(name, ports, dir, seeds ?? `127.0.0.1:${ports[0]}`, { env: { FANFARE_OUTBOX__URL: url, ...env }, cluster, binary });
  t.after(async () => {
    if (node.process) await node.kill();
    rmSync(dir, { recursive: true, force: true });
  });
  node.variables = { FANFARE_URL: node.url, FANFARE_GRPC: node.grpc, FANFARE_TOKEN: BACKEND, FANFARE_OPS_TOKEN: OPS_TOKEN };
  node.cli = async (...args) => (await promisify(execFile)(binary, args, { env: node.variables })).stdout;
  node.init = (shards = "1") => node.cli("cluster", "init", "--ops", node.ops, "--shards", shards, "--wait", "2m");
  return Object.assign(node, { dir });
}

/** Starts a node that ends with the test `t`, and waits until it is ready. */
export async function startNode(t, url, env, binary) {
  const node = await emptyNode(t, url, { env, binary });
  await node.start();
  await node.init();
  await node.passes("readyz");
  return node;
}

/** Creates a database with the outbox's tables, and starts a node for it. */
export async function startWithTables(t, postgres, name, options) {
  const database = await postgres.database(name, options);
  await database.createTables();
  return { database, node: await startNode(t, database.url()) };
}
