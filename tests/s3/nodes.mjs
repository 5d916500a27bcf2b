// Single nodes without a cluster, and commands against them.

import { execFile, spawn } from "node:child_process";
import { openSync } from "node:fs";
import { join } from "node:path";
import { reservePorts } from "../browser/ports.js";

const BINARY = process.env.FANFARE_BIN;

/**
 * Runs `fanfare ARGS` with more variables. It rejects with `code`, `stdout` and `stderr` unless the command succeeds.
 * @typedef {(args: string[], variables?: Record<string, string>) => Promise<string>} Command
 */

/**
 * Starts an empty node that ends with this process.
 * @param {string} scratch The directory for its data and its log.
 * @param {string} name
 * @returns {Promise<{run: Command, kill: () => void}>}
 */
export async function startNode(scratch, name) {
  const [edge, grpc, peer, ops] = (await reservePorts(4)).map((port) => `127.0.0.1:${port}`);
  const flags = { cluster: name, name, data: join(scratch, name), seeds: peer, edge, grpc, peer, ops };
  const serve = ["serve", "--insecure-open", ...Object.entries(flags).map(([flag, value]) => `--${flag}=${value}`)];
  const log = openSync(join(scratch, `${name}.log`), "a");
  const node = spawn(BINARY, serve, { env: { FANFARE_RAFT__ELECTION: "2s" }, stdio: ["ignore", log, log] });
  node.unref();
  const kill = () => void node.kill("SIGKILL");
  process.prependOnceListener("exit", kill);

  // Nothing is inherited, so that no command finds the credentials or the proxy of this machine.
  const addresses = { FANFARE_URL: `http://${edge}`, FANFARE_GRPC: `http://${grpc}`, FANFARE_OPS: `http://${ops}` };
  /** @type {Command} */
  const run = (args, variables) => new Promise((resolve, reject) => {
    const options = { env: { ...addresses, ...variables }, timeout: 120_000, maxBuffer: 64 << 20 };
    execFile(BINARY, args, options, (error, stdout, stderr) => (error ? reject(Object.assign(error, { stdout, stderr })) : resolve(stdout)));
  });
  return { run, kill };
}
