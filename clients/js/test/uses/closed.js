// Real nodes that require tokens.

import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { LONG_HEADER_TIMEOUT, until } from "../../../../tests/browser/cluster.js";
import { reservePorts } from "../../../../tests/browser/ports.js";
import { grant } from "../../src/token.js";

export const SECRET = "correct horse battery staple, and more";

/** Starts a cluster of the binary in FANFARE_BIN. `settings` are added to the nodes' environment. */
export async function startClosed(count, settings = {}) {
  const dir = mkdtempSync(join(tmpdir(), "fanfare-closed-"));
  const free = (await reservePorts(4 * count)).map((port) => `127.0.0.1:${port}`);
  const [edges, grpcs, peers, ops] = [0, 1, 2, 3].map((kind) => free.slice(kind * count, (kind + 1) * count));
  const env = { ...process.env, ...LONG_HEADER_TIMEOUT, FANFARE_AUTH__SECRET: SECRET, ...settings };
  const nodes = edges.map((edge, index) => {
    const flags = { cluster: "demo", name: `n${index + 1}`, data: join(dir, `${index}`), edge, grpc: grpcs[index], peer: peers[index], ops: ops[index], seeds: peers };
    return spawn(process.env.FANFARE_BIN, ["serve", ...Object.entries(flags).map(([name, value]) => `--${name}=${value}`)], { env, stdio: ["ignore", "ignore", "pipe"] });
  });
  let log = "";
  for (const node of nodes) node.stderr.on("data", (data) => { log = (log + data).slice(-10_000); });
  const ended = Promise.all(nodes.map((node) => once(node, "close")));
  async function stop() {
    for (const node of nodes) node.kill("SIGKILL");
    await ended;
    rmSync(dir, { recursive: true, force: true });
  }
  const succeeds = (url, init) => fetch(url, init).then(({ ok }) => ok, () => false);
  try {
    for (const address of ops) await until("a node to start", () => succeeds(`http://${address}/healthz`));
    await until("the cluster to be created", async () => (await succeeds(`http://${ops[0]}/cluster/init?shards=4`, { method: "POST" })) || succeeds(`http://${ops[0]}/readyz`));
    for (const edge of edges) await until("a node to be ready", () => succeeds(`http://${edge}/v1/ready`));
  } catch (error) {
    const states = nodes.map((node, index) => `${edges[index]}: ${node.exitCode ?? node.signalCode ?? "running"}`);
    await stop();
    throw new Error([error.message, ...states, log].join("\n"), { cause: error });
  }
  /** Runs a command of the binary as an operator. */
  async function command(...words) {
    const operator = { FANFARE_URL: `http://${edges[0]}`, FANFARE_GRPC: `http://${grpcs[0]}`, FANFARE_TOKEN: await grant(SECRET, "operator", { admin: true }) };
    await promisify(execFile)(process.env.FANFARE_BIN, words, { env: { ...process.env, ...operator } });
  }
  return { edges: edges.map((edge) => `http://${edge}`), command, stop, kill: (index) => nodes[index].kill("SIGKILL") };
}
