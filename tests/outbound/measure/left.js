// Measures the time from the failure of a node to the `$left` of its members: node left.js [MEMBERS]
//
// Each member has its own room, so the failed node leads some of the rooms. It is killed in the first round. In the
// second it is paused, which like a power loss closes no connection.

import { createHook, report, restart, startDefaultCluster, token, until } from "./support.js";

const members = Number(process.argv[2] ?? 200);
const cluster = await startDefaultCluster();
const cleanups = [];
try {
  const hook = await createHook({ after: (cleanup) => cleanups.push(cleanup) }, cluster, "rooms", ["--presence", ">"]);
  for (const [index, signal] of ["SIGKILL", "SIGSTOP"].entries()) {
    const node = cluster.nodes[index];
    const allHave = (name) => () => hook.items().filter(({ event, data }) => event === name && data.topic.startsWith(signal)).length === members;
    for (let number = 0; number < members; number += 1) {
      await node.subscribe(token(`user${number}`, { presence: [">"] }), { join: `${signal}.${number}` });
    }
    await until("every $joined", allHave("$joined"), 60_000);
    const failed = performance.now();
    node.process.kill(signal);
    await until("every $left", allHave("$left"), 90_000);
    report(`the last $left of ${members} members after ${signal} of their node`, (performance.now() - failed) / 1000, "s", { max: 35 });
    await node.kill();
    await restart(cluster, node);
  }
} finally {
  for (const cleanup of cleanups) await cleanup();
  await cluster.stop();
}
