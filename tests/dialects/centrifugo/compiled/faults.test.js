// centrifuge-go and centrifuge-java while nodes die. .ci/centrifugo builds their programs into the directory FOLLOWERS.

import { test } from "node:test";
import { balance, program, startCluster } from "../../harness.js";
import { ENV, FORMATS, endpoint, sign, unique, withEvents } from "../client.js";
import { assertDeliveryThroughRestarts } from "../restarts.js";

const built = process.env.FOLLOWERS;
/** @type {Record<string, string[][]>} */
const COMMANDS = {
  "centrifuge-go": FORMATS.map((format) => [`${built}/follow`, format]),
  "centrifuge-java": [["java", "-cp", `${built}:${built}/dependency/*`, "sdk.Follow"]],
};

const cluster = await startCluster({ env: ENV });

for (const [sdk, commands] of Object.entries(COMMANDS)) {
  test(`${sdk} gets every message once and in order through kill -9 of each node`, async (t) => {
    const channel = unique();
    const url = endpoint(await balance(t, cluster.nodes));
    const readers = commands.flatMap(([command, ...args]) => [
      program(t, command, [...args, url, sign({ sub: "anna" }), channel]),
      program(t, command, [...args, url, sign({ sub: "anna", channels: [channel] })]),
    ]);
    await assertDeliveryThroughRestarts(t, cluster, "SIGKILL", channel, readers.map(withEvents));
  });
}
