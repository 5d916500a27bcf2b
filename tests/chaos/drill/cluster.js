// Three storage nodes as processes, with tokens, and with TLS on every port.

import { execFile } from "node:child_process";
import { rmSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { BACKEND, Node, OPS_TOKEN } from "../../browser/console/nodes.js";
import { reservePorts } from "../../browser/ports.js";

export const OLD_NAMES = ["old1", "old2", "old3"];
export const NEW_NAMES = ["new1", "new2", "new3"];

/** @typedef {{ type: string, topic: string, position: string, by?: string, time: string, data: any }} Message */

/**
 * Returns the variables that enable TLS with a node's certificate in `dir`.
 * @param {string} dir
 * @param {string} name
 */
function tls(dir, name) {
  const ports = ["EDGE", "GRPC", "OPS", "PEER"].flatMap((port) => [
    [`FANFARE_${port}__TLS__CERT`, join(dir, `${name}.pem`)],
    [`FANFARE_${port}__TLS__KEY`, join(dir, `${name}.key`)],
  ]);
  return { ...Object.fromEntries(ports), FANFARE_PEER__TLS__CA: join(dir, "ca.pem") };
}

export class Cluster {
  /** The credential of the commands. */
  token = BACKEND;

  /**
   * @param {string} dir has the certificates, and gets the data directories
   * @param {Node[]} nodes
   */
  constructor(dir, nodes) {
    this.dir = dir;
    this.nodes = nodes;
  }

  /**
   * Starts empty nodes on ports of their own. They wait for `cluster init` or `snapshot restore`.
   * @param {string} dir
   * @param {string[]} names
   * @param {Record<string, string>} env
   */
  static async start(dir, names, env) {
    const ports = await reservePorts(4 * names.length);
    const seeds = names.map((_, index) => `127.0.0.1:${ports[4 * index]}`).join();
    const nodes = names.map((name, index) => {
      const node = new Node(name, ports.slice(4 * index, 4 * index + 4), dir, seeds, { env: { ...env, ...tls(dir, name) } });
      for (const key of ["url", "grpc", "ops"]) node[key] = node[key].replace("http:", "https:");
      return node;
    });
    process.once("exit", () => nodes.forEach((node) => node.process.kill("SIGKILL")));
    await Promise.all(nodes.map((node) => node.start()));
    return new Cluster(dir, nodes);
  }

  /**
   * Runs a `fanfare` command, and returns its output.
   * @param {...string} args
   */
  async cli(...args) {
    const env = {
      FANFARE_URL: this.nodes.map(({ url }) => url).join(),
      FANFARE_GRPC: this.nodes.map(({ grpc }) => grpc).join(),
      FANFARE_OPS: this.nodes[0].ops,
      FANFARE_CA: join(this.dir, "ca.pem"),
      FANFARE_TOKEN: this.token,
      FANFARE_OPS_TOKEN: OPS_TOKEN,
    };
    return (await promisify(execFile)(process.env.FANFARE_BIN, args, { env })).stdout;
  }

  async ready() {
    for (const node of this.nodes) await node.passes("readyz");
  }

  /**
   * Reads a topic from its first message on, as an administrator.
   * @param {string} topic
   * @returns {Promise<Message[]>}
   */
  async history(topic) {
    const items = [];
    for (let start = { from: "first" }; ;) {
      const [page] = await this.nodes[0].call("poll", { topic, ...start });
      items.push(...page.items);
      if (!page.more) return items;
      start = { cursor: page.cursor };
    }
  }

  /** Kills all nodes at once, and deletes their data. */
  async destroy() {
    await Promise.all(this.nodes.map((node) => node.kill()));
    for (const { name } of this.nodes) rmSync(join(this.dir, name), { recursive: true });
  }
}
