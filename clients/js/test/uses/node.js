// A node for the tests of pages in the docs: the binary in FANFARE_BIN, or without one the in-memory node behind a port.

import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer } from "node:http";
import { Readable } from "node:stream";
import { pipeline } from "node:stream/promises";
import { WebSocketServer } from "ws";
import { fakeServer } from "../../src/testing.js";
import { startClosed } from "./closed.js";

/** Serves a function with the signature of `fetch`. A body that fails breaks its connection. */
export async function listen(handle) {
  const server = createServer(async (from, to) => {
    const gone = new AbortController(), body = Buffer.concat(await from.toArray());
    to.on("close", () => gone.abort());
    try {
      const response = await handle(`http://server${from.url}`, { method: from.method, headers: from.headers, body: body.length ? body : undefined, signal: gone.signal });
      to.writeHead(response.status, Object.fromEntries(response.headers));
      await pipeline(response.body ? Readable.fromWeb(response.body) : [], to);
    } catch {
      to.destroy();
    }
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  return { server, url: `http://127.0.0.1:${server.address().port}` };
}

/** Returns the code blocks of a page, each with the words after its fence. */
export function blocksOf(page) {
  const text = readFileSync(new URL(`../../../../${page}`, import.meta.url), "utf8");
  return [...text.matchAll(/^```(.+)\n([^]+?)^```$/gm)].map(([, label, code]) => ({ label, code }));
}

/** Counts the lines that are neither imports nor empty. */
export const linesOf = (code) => code.split("\n").filter((line) => line.trim() && !line.startsWith("import ")).length;

/** Starts a node that requires tokens, with the rules of some `fanfare topic set` commands. */
export async function startNode(script) {
  const commands = script.trim().split("\n").map((line) => line.replaceAll("'", "").split(" ").slice(1));
  if (!process.env.FANFARE_BIN) return startInMemory(Object.fromEntries(commands.map(([, , pattern, ...flags]) => [pattern, rulesOf(flags)])));
  const cluster = await startClosed(1);
  try {
    for (const words of commands) await cluster.command(...words);
  } catch (error) {
    await cluster.stop();
    throw error;
  }
  return { url: cluster.edges[0], stop: cluster.stop };
}

function rulesOf(flags) {
  const pairs = flags.flatMap((flag, index) => (index % 2 ? [] : [[flag.slice(2).replaceAll("-", "_"), Number(flags[index + 1]) || flags[index + 1]]]));
  return Object.fromEntries(pairs);
}

async function startInMemory(rules) {
  const fake = fakeServer({ auth: {}, rules }), { server, url } = await listen(fake.options.fetch);
  new WebSocketServer({ server }).on("connection", (near) => {
    const far = new fake.options.WebSocket("ws://fake", "fanfare.v1");
    far.onmessage = ({ data }) => near.send(data);
    far.onclose = () => near.close();
    near.on("message", (data) => far.send(String(data))).on("close", () => far.close());
  });
  function stop() {
    fake.stop();
    server.closeAllConnections();
    server.close();
  }
  return { url, stop };
}
