// Mercure's features on a healthy cluster. The tests that wait for a timeout start first.
// No test may stop a node, not even one that it has added: `fanfare sessions` fails in another test if a node is missing.

import { describe } from "node:test";
import { startCluster } from "../harness.js";
import { startBrowser } from "./browser.js";
import { chat } from "./chat.js";
import { credentials } from "./credentials.js";
import { toml } from "./hub.js";
import { libraries } from "./libraries.js";
import { streams } from "./streams.js";
import { subscriptions } from "./subscriptions.js";
import { updates } from "./updates.js";

const browser = await startBrowser();
const cluster = await startCluster({ toml, env: browser.env });

describe("Mercure", { concurrency: 8 }, () => {
  for (const define of [streams, libraries, subscriptions, updates, credentials, chat]) define(cluster, browser);
});
