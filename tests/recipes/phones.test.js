// @ts-check
// Runs the Swift and Dart loops of docs/phones.md against nodes that are killed.

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { test } from "node:test";
import { program, startCluster, token, traffic, until } from "../dialects/harness.js";
import { Project } from "./project.js";

/** The root file system that has Swift, unless this machine has it. */
const SWIFT_ROOT = process.env.SWIFT_ROOT;
const project = new Project("docs/phones.md", SWIFT_ROOT ? `${SWIFT_ROOT}/tmp` : undefined);
const inSwiftRoot = SWIFT_ROOT
  ? `env -u TMPDIR unshare --pid --kill-child --mount-proc --root='${SWIFT_ROOT}' --wd=${project.dir.slice(SWIFT_ROOT.length)}`
  : "";

// The arguments are the topic, the nodes, the cursor, and the tokens to use in turn. A line on stdin stops the loop.
project.write({
  "main.swift": `import Foundation
    func say(_ line: [String: Any]) { FileHandle.standardOutput.write(try! JSONSerialization.data(withJSONObject: line) + [10]) }
    let task = Task.detached {
      let args = ProcessInfo.processInfo.arguments
      var tokens = args[4...]
      do {
        try await follow(args[1], nodes: args[2].components(separatedBy: ","), cursor: args[3], token: { tokens.removeFirst() }) {
          say(["items": $0, "cursor": $1])
        }
      } catch let refused as Refused { say(["refused": refused.code]) } catch is CancellationError {}
    }
    Thread.detachNewThread { [task] in _ = read(0, malloc(1), 1); task.cancel() }
    try await task.value`,
  "main.dart": `import 'dart:async';
    import 'dart:convert';
    import 'dart:io';
    import 'follow.dart';
    void main(List<String> args) async {
      final tokens = args.sublist(3), stop = Completer<void>();
      final input = stdin.listen((_) => stop.complete());
      try {
        await follow(args[0], nodes: args[1].split(','), cursor: args[2], token: () async => tokens.removeAt(0), stop: stop.future,
          handle: (items, cursor) => print(jsonEncode({'items': items, 'cursor': cursor})));
      } on Refused catch (refused) { print(jsonEncode({'refused': refused.code})); }
      await input.cancel();
    }`,
});

const LOOPS = {
  Swift: { build: `${inSwiftRoot} swiftc -swift-version 6 -warnings-as-errors Follow.swift main.swift -o follow`, run: `${inSwiftRoot} ./follow` },
  Dart: { build: "dart --suppress-analytics compile kernel main.dart", run: "dart main.dill" },
};

for (const { build } of Object.values(LOOPS)) await project.run(build);
const cluster = await startCluster();
await cluster.cli("topic", "set", "run.>", "--end-after", "1h");
const VALID = token("anna", { subscribe: ["inbox.>", "run.>"] });
/** @type {string[]} */
const URLS = cluster.nodes.map((/** @type {any} */ node) => node.url);

/**
 * Starts a proxy that responds with an error page while its node is down. It passes on no response headers, because
 * Swift's URLSession for Linux crashes on a `WWW-Authenticate` without parameters.
 * @param {import("node:test").TestContext} t @param {string} node @returns {Promise<string>}
 */
async function startProxy(t, node) {
  const server = createServer(async ({ url, headers: { authorization = "" } }, response) => {
    const { status, body } = await fetch(node + url, { headers: { authorization } })
      .then(async (real) => ({ status: real.status, body: await real.text() }))
      .catch(() => ({ status: 502, body: "<h1>Bad Gateway</h1>" }));
    response.writeHead(status).end(body);
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close().closeAllConnections());
  return `http://127.0.0.1:${/** @type {import("node:net").AddressInfo} */ (server.address()).port}`;
}

for (const [language, { run }] of Object.entries(LOOPS)) {
  /** @param {import("node:test").TestContext} t @param {string} topic @returns {any} */
  const follow = (t, topic, { nodes = URLS, cursor = "", tokens = [VALID] } = {}) => {
    const loop = program(t, "sh", ["-c", `cd "$0" && exec ${run} "$@"`, project.dir, topic, nodes.join(), cursor, ...tokens]);
    /** Returns the data of each message, and the reason of each gap. */
    const received = () => loop.all.flatMap((/** @type {any} */ { items }) => items).map(({ data, reason }) => data ?? reason);
    return Object.assign(loop, { received });
  };

  test(`${language} gets every message once, despite an error page, an expired token and killed nodes`, async (t) => {
    const topic = `inbox.${language}.a+b&c#d%`;
    await cluster.edge.publish({ topic, data: "before the start" });
    const loop = follow(t, topic, { nodes: [await startProxy(t, URLS[0]), ...URLS.slice(1)], tokens: [token("anna", {}, -3600), VALID] });
    await loop.next();
    const sending = traffic(t, cluster.nodes, (/** @type {number} */ data, /** @type {any} */ node) => node.publish({ topic, data, key: `${data}` }));
    const arrives = (/** @type {number} */ number) => until(`message ${number}`, () => loop.received().includes(number) || assert.ok(!loop.ended, loop.ended));
    await cluster.restartEach("SIGKILL", async () => arrives(await sending.more()));
    const acked = await sending.stop();
    await arrives(acked.length);
    assert.deepEqual(loop.received(), acked);
  });

  test(`${language} leaves a node that has stopped responding`, async (t) => {
    const [topic, edge] = [`inbox.${language}.frozen`, /** @type {any} */ (cluster.edge)];
    const loop = follow(t, topic, { nodes: [edge.url, ...URLS] });
    await loop.next();
    edge.process.kill("SIGSTOP");
    t.after(() => edge.process.kill("SIGCONT") && edge.passes("readyz"));
    await cluster.nodes[0].publish({ topic, data: "Grüße 🎺" });
    await until("the message", () => loop.received().includes("Grüße 🎺"));
  });

  test(`${language} stops when told, resumes from its cursor, reports a gap, and finishes at an end`, async (t) => {
    const topic = `run.${language}`;
    const [node] = cluster.nodes;
    await node.publish({ topic, data: "before the start" });
    const first = follow(t, topic);
    const { cursor } = await first.next();
    first.send("stop");
    await first.succeeds();

    const [lost] = await node.publish({ topic, data: "lost" }, { topic, data: "kept" });
    await cluster.cli("topic", "trim", topic, lost, "--yes");
    const second = follow(t, topic, { cursor });
    await second.next();
    await node.publish({ topic, data: "last", end: "done" });
    await second.succeeds();
    assert.deepEqual(second.received(), ["trimmed", "kept", "last"]);
    await follow(t, topic, { cursor: second.all.at(-1).cursor }).succeeds();
  });

  test(`${language} gives up on a forbidden topic`, async (t) => {
    assert.deepEqual(await follow(t, "secrets").succeeds(), [{ refused: "forbidden" }]);
  });
}
