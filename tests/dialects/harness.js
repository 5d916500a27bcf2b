// What the tests of all dialects share: a cluster with faults, a load balancer, a raw WebSocket, and child programs.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { createInterface } from "node:readline";
import { after, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import WebSocket from "ws";
import { until as poll } from "../launcher/process.js";
import { OPS_TOKEN, startNodes } from "../browser/console/nodes.js";
import { releaseTest } from "../browser/release.js";
import { Balancer } from "../clients/lib/balancer.mjs";
import { VENV } from "../clients/lib/python.mjs";
import { cli, ready } from "../launcher/nodes.js";

export { BACKEND, SECRET, token } from "../browser/console/nodes.js";
export { releaseTest };

export const PYTHON = `${VENV}/python`;

/** The signals for `restartEach`, each with the function that declares its test. */
export const RESTARTS = [
  { signal: "SIGKILL", fault: "kill -9 of each node", declare: test },
  { signal: "SIGTERM", fault: "a rolling restart", declare: releaseTest },
];

const TIMEOUT = Number(process.env.DIALECTS_TIMEOUT_MS ?? 120_000);

/** Waits until `condition` returns something truthy, and returns that. */
export const until = (what, condition, timeout = TIMEOUT) => poll(what, condition, timeout);

/** Returns the numbers from `first` to `last`. */
export const range = (first, last) => Array.from({ length: last - first + 1 }, (_, index) => first + index);

/** Returns a function that runs each task after the earlier ones have ended, even if they failed. */
function oneAtATime() {
  let last = Promise.resolve();
  return (task) => (last = last.then(task, task));
}

/** Starts three storage nodes and an edge node, which run until the tests of the file have finished. */
export async function startCluster({ env, toml } = {}) {
  const { nodes, init, addEdge, stop } = await startNodes({ env: { FANFARE_SHUTDOWN__GRACE: "1s", ...env }, toml });
  after(stop);
  await init();
  // A command tries the next address if a node is slow or not ready, and an edge node refuses changes to the cluster.
  const storage = nodes.slice(0, 3);
  // The balancer would make these transfers half a minute later, in the middle of the tests. On a busy machine, a publish
  // without an idempotency key can then end with an unknown outcome.
  for (const shard of range(0, 2)) await cli(storage, ["cluster", "transfer", `${shard}`, nodes[shard].name]);
  // A command that asks every node, such as `fanfare sessions`, fails while another test's edge node is joining.
  const inTurn = oneAtATime();
  return {
    nodes,
    edge: nodes[3],
    addEdge: (settings) => inTurn(() => addEdge(settings)),

    /** Runs a `fanfare` command with every permission, and returns its output. */
    cli: (...args) => inTurn(() => cli(storage, args)),

    /** Ends and restarts each node in turn. Awaits `progress` while the node is down, and again when it is ready. */
    async restartEach(signal, progress) {
      for (const node of nodes) {
        await node.kill(signal);
        await progress(node);
        await node.start();
        await ready(nodes);
        await progress(node);
      }
    },

    /** Runs `during` while only the first storage node and the edge nodes are alive. */
    async withoutQuorum(during) {
      const majority = nodes.slice(1, 3);
      await Promise.all(majority.map((node) => node.kill()));
      try {
        return await during(nodes[0]);
      } finally {
        await Promise.all(majority.map((node) => node.start()));
        await ready(nodes);
      }
    },
  };
}

/** Returns a node's metrics in the Prometheus text format. */
export async function metrics(node) {
  const response = await fetch(`${node.ops}/metrics`, { headers: { Authorization: `Bearer ${OPS_TOKEN}` } });
  return response.text();
}

/** Starts a TCP load balancer that connects each client to the first of `nodes` that is alive. */
export async function balance(t, nodes) {
  const hosts = nodes.map((node) => node.host);
  const balancer = await Balancer.start(hosts);
  t.after(() => balancer.stop());
  const { port } = balancer.server.address();
  return {
    port,
    host: `127.0.0.1:${port}`,
    url: balancer.origin,
    cut: () => balancer.cut(),
    /** Returns how many connections went to `node`. */
    taken: (node) => balancer.taken.get(node.host),

    /** Cuts all connections, and drops new ones until `during` has finished. */
    async offline(during) {
      balancer.edges = [];
      balancer.cut();
      try {
        return await during();
      } finally {
        balancer.edges = hosts;
      }
    },
  };
}

/**
 * Calls `publish(number, node)` for 1, 2, 3 and so on. If it throws, the same number is sent to the next node. With
 * `retry: false`, for protocols without idempotency keys, the number is abandoned instead.
 */
export function traffic(t, nodes, publish, { retry = true } = {}) {
  const acked = [];
  let stopped = false;
  let lastError;
  const finished = (async () => {
    for (let number = 1, turn = 0, pending = false; (pending || !stopped) && !t.signal.aborted; turn += 1) {
      try {
        await publish(number, nodes[turn % nodes.length]);
        acked.push(number);
        pending = false;
      } catch (error) {
        lastError = error;
        pending = retry;
      }
      if (!pending) number += 1;
      await sleep(50);
    }
  })();
  return {
    acked,
    /** Waits for `count` more acks, and returns the last number that was acked. */
    async more(count = 5) {
      const wanted = acked.length + count;
      await until("acks", () => acked.length >= wanted).catch((error) => {
        throw new Error(error.message, { cause: lastError });
      });
      return acked.at(-1);
    },
    async stop() {
      stopped = true;
      await finished;
      return acked;
    },
  };
}

/** Collects what a client receives. */
export class Inbox {
  /** Everything that has arrived, including what `next` has returned. */
  all = [];
  #unread = [];

  push(...items) {
    this.all.push(...items);
    this.#unread.push(...items);
  }

  /** Waits for the first matching item that was not returned before. */
  async next(matches = () => true, timeout = undefined) {
    const take = () => {
      const index = this.#unread.findIndex(matches);
      if (index >= 0) return this.#unread.splice(index, 1);
      return assert.ok(!this.ended, this.ended);
    };
    const [item] = await until(`an item for ${matches}`, take, timeout).catch((error) => {
      throw new Error(`${error.message}; the last items: ${JSON.stringify(this.all.slice(-8)).slice(-2000)}`);
    });
    return item;
  }
}

/** Opens a WebSocket, for what no SDK would send. Returns an inbox of the frames that `decode` finds in each message. */
export async function rawSocket(t, url, { protocols, decode = (data) => [JSON.parse(data)], ...options } = {}) {
  const socket = new WebSocket(url, protocols, options);
  const inbox = new Inbox();
  let closeCode;
  t.after(() => socket.terminate());
  socket.on("message", (data) => inbox.push(...decode(data)));
  // An error is always followed by `close`.
  socket.on("error", () => {});
  socket.on("close", (code, reason) => {
    closeCode = code;
    inbox.ended = `closed with ${code} ${reason}`;
  });
  await once(socket, "open");
  return Object.assign(inbox, {
    socket,
    send: (frame) => socket.send(JSON.stringify(frame)),
    closed: (timeout) => until("the connection to close", () => closeCode, timeout),
  });
}

/** Starts a program. Returns an inbox of the JSON lines that it prints. */
export function program(t, command, args, env = {}) {
  const child = spawn(command, args, { env: { ...process.env, PYTHONUNBUFFERED: "1", PYTHONDONTWRITEBYTECODE: "1", ...env } });
  const inbox = new Inbox();
  let errors = "";
  t.after(() => child.kill("SIGKILL"));
  createInterface(child.stdout).on("line", (line) => inbox.push(JSON.parse(line)));
  child.stderr.on("data", (data) => { errors = (errors + data).slice(-3000); });
  child.on("error", (error) => { errors += error; });
  child.on("close", (code) => { inbox.ended = `${command} exited with ${code}: ${errors}`; });
  return Object.assign(inbox, {
    send: (line) => child.stdin.write(`${JSON.stringify(line)}\n`),
    async succeeds() {
      await until(`${command} to exit`, () => inbox.ended);
      assert.equal(child.exitCode, 0, inbox.ended);
      return inbox.all;
    },
  });
}
