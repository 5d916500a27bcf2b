// Pusher's features on a healthy cluster. The tests that wait for a timeout start first.
// No test may stop a node, not even one that it has added: `fanfare sessions` fails in another test if a node is missing.

import { describe } from "node:test";
import { startCluster } from "../harness.js";
import { api } from "./api.js";
import { toml } from "./app.js";
import { channels } from "./channels.js";
import { connections } from "./connections.js";
import { credentials } from "./credentials.js";
import { libraries } from "./libraries.js";
import { plugin } from "./plugin.js";
import { presence } from "./presence.js";
import { reverb } from "./reverb.js";

const cluster = await startCluster({ toml });

describe("Pusher", { concurrency: 8 }, () => {
  for (const define of [connections, presence, channels, credentials, api, plugin, libraries, reverb]) define(cluster);
});
