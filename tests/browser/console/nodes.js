// Three storage nodes and an edge node as processes, which require tokens and the operator's token.

import assert from "node:assert/strict";
import { execFile, spawn } from "node:child_process";
import { createHmac } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { LONG_HEADER_TIMEOUT, until } from "../cluster.js";
import { reservePorts } from "../ports.js";

export const SECRET = "the secret that signs the tokens of the console's tests";
export const OPS_TOKEN = "the-operator-token-of-the-tests";

/** Signs a token that expires in `seconds`. */
export function token(sub, grants, seconds = 3600) {
  const now = Math.floor(Date.now() / 1000);
  const claims = { sub, iat: now + Math.min(0, seconds) - 5, exp: now + seconds, fanfare: grants };
  const signed = [{ alg: "HS256", typ: "JWT" }, claims].map((part) => Buffer.from(JSON.stringify(part)).toString("base64url")).join(".");
  return `${signed}.${createHmac("sha256", SECRET).update(signed).digest("base64url")}`;
}

export const ADMIN = token("operator", { admin: true });
export const BACKEND = token("backend", { admin: true, publish: [">"], subscribe: [">"], presence: [">"] });

export class Node {
  constructor(name, ports, dir, seeds, { env, toml, cluster = "shop", binary }) {
    const [peer, edge, grpc, ops] = ports.map((port) => `127.0.0.1:${port}`);
    this.role = name.startsWith("e") ? "edge" : "storage";
    this.args = ["serve", "--cluster", cluster, "--name", name, "--seeds", seeds, "--edge", edge, "--grpc", grpc, "--ops", ops];
    if (this.role === "storage") this.args.push("--peer", peer, "--data", join(dir, name));
    if (toml) {
      writeFileSync(join(dir, `${name}.toml`), toml);
      this.args.push("--config", join(dir, `${name}.toml`));
    }
    Object.assign(this, { name, env, binary, host: edge, port: ports[1], url: `http://${edge}`, grpc: `http://${grpc}`, ops: `http://${ops}`, log: "" });
  }

  async start() {
    const env = { ...LONG_HEADER_TIMEOUT, FANFARE_ROLE: this.role, FANFARE_AUTH__SECRET: SECRET, FANFARE_OPS__TOKEN: OPS_TOKEN };
    // A long election timeout keeps the leaders in place on a busy machine.
    if (this.role === "storage") Object.assign(env, { FANFARE_LOG__SEGMENT: "8MiB", FANFARE_RAFT__ELECTION: "2s" });
    this.process = spawn(this.binary ?? process.env.FANFARE_BIN, this.args, { env: { ...env, ...this.env }, stdio: ["ignore", "ignore", "pipe"] });
    this.process.stderr.on("data", (data) => { this.log = (this.log + data).slice(-5000); });
    this.exited = once(this.process, "exit");
    await this.passes("healthz");
  }

  passes(check) {
    return until(`/${check} of ${this.name}`, () => {
      assert.equal(this.process.exitCode, null, this.log);
      return fetch(`${this.ops}/${check}`, { method: "HEAD" }).then((response) => response.ok, () => false);
    });
  }

  async kill(signal = "SIGKILL") {
    this.process.kill(signal);
    await this.exited;
  }

  fetch(credential, route, query, { headers, ...init } = {}) {
    const url = `${this.url}/v1/${route}?${new URLSearchParams(query)}`;
    return fetch(url, { ...init, headers: { Authorization: `Bearer ${credential}`, ...headers } });
  }

  /** Sends a request as the application's backend. */
  async call(route, query, init) {
    const response = await this.fetch(BACKEND, route, query, init);
    const text = await response.text();
    assert.ok(response.ok, text);
    return text.trim().split("\n").map((line) => JSON.parse(line));
  }

  /** Publishes the lines of a batch, and returns their positions. Lines with a transient error are sent again. */
  async publish(...messages) {
    const lines = messages.map((message) => ({ text: JSON.stringify({ key: crypto.randomUUID(), ...message }) }));
    await until("acknowledgements", async () => {
      const pending = lines.filter(({ position }) => !position);
      const init = { method: "POST", headers: { "Content-Type": "application/x-ndjson" }, body: pending.map(({ text }) => text).join("\n") };
      for (const { index, ack, error } of await this.call("publish/batch", { timeout: 30 }, init)) {
        assert.notEqual(error?.advice, "give_up", error?.detail);
        pending[index].position = ack?.position;
      }
      return lines.every(({ position }) => position);
    });
    return lines.map(({ position }) => position);
  }

  /** Opens a stream. `ended` resolves to all that it received. */
  async subscribe(credential, query) {
    const response = await this.fetch(credential, "tail", query);
    return { ended: response.text().catch(String) };
  }
}

/** Starts the nodes, with the variables `env` and the configuration `toml`. They form a cluster once `init` is called. */
export async function startNodes(settings = {}) {
  const dir = mkdtempSync(join(tmpdir(), "fanfare-nodes-"));
  const ports = await reservePorts(16);
  const seeds = [0, 4, 8].map((index) => `127.0.0.1:${ports[index]}`).join();
  const nodes = ["n1", "n2", "n3", "e1"].map((name, index) => new Node(name, ports.slice(4 * index, 4 * index + 4), dir, seeds, settings));
  const all = [...nodes];
  process.once("exit", () => all.forEach((node) => node.process.kill("SIGKILL")));
  await Promise.all(nodes.map((node) => node.start()));
  return {
    nodes,
    async init() {
      const args = ["cluster", "init", "--ops", nodes[0].ops, "--shards", "3", "--wait", "2m"];
      await promisify(execFile)(process.env.FANFARE_BIN, args, { env: { FANFARE_OPS_TOKEN: OPS_TOKEN } });
      for (const node of nodes) await node.passes("readyz");
    },
    /** Starts another edge node. Its `env` is added to the cluster's, and its `toml` replaces the cluster's. */
    async addEdge({ env, toml = settings.toml } = {}) {
      const reserved = await reservePorts(4);
      const node = new Node(`e${all.length - 2}`, reserved, dir, seeds, { env: { ...settings.env, ...env }, toml });
      all.push(node);
      await node.start();
      await node.passes("readyz");
      return node;
    },
    async stop() {
      await Promise.all(all.map((node) => node.kill()));
      rmSync(dir, { recursive: true, force: true });
    },
  };
}
