// Reserves ports with the same protocol as tests/src/port.rs: a process owns a block of ports while it listens on the
// first of them. Checking that a port is free is not enough, because a killed node's ports are free until it restarts.

import { createServer } from "node:net";

const FIRST = 10_128;
const BLOCK = 64;
const BLOCKS = 340;
const DEV_BASES = [7070, 8080, 9090, 9100];

/** Returns a listening server that does not keep the process alive, or null if the port is taken. */
const listen = (port) => new Promise((resolve) => {
  const server = createServer().unref().once("error", () => resolve(null));
  server.listen(port, "127.0.0.1", () => resolve(server));
});

const close = (servers) => Promise.all(servers.map((server) => server && new Promise((resolve) => server.close(resolve))));

/** Reserves the blocks that contain `ports` until the process exits. Returns false if a block or a port is taken. */
async function reserve(ports) {
  const blocks = new Set(ports.map((port) => port - ((port - FIRST) % BLOCK)));
  const claims = await Promise.all([...blocks].map(listen));
  const probes = await Promise.all(ports.map(listen));
  await close(probes);
  const reserved = [...claims, ...probes].every(Boolean);
  if (!reserved) await close(claims);
  return reserved;
}

/** Calls `pick` with random ports until the ports that it returns can be reserved. */
async function search(pick) {
  for (let attempt = 0; attempt < 50; attempt += 1) {
    const ports = pick(FIRST + Math.floor(Math.random() * (BLOCKS - 40) * BLOCK));
    if (await reserve(ports)) return ports;
  }
  throw new Error("no free ports");
}

/** Reserves `count` consecutive ports. */
export const reservePorts = (count) => search((first) => Array.from({ length: count }, (_, index) => first + index));

/** Reserves the ports of a three-node `fanfare dev`, and returns its `--port-offset`. */
export async function reserveOffset() {
  const [lowest] = DEV_BASES;
  const [first] = await search((port) => DEV_BASES.flatMap((base) => [0, 1, 2].map((node) => port + base - lowest + node)));
  return first - lowest;
}
