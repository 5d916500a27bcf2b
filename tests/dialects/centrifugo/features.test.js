// Runs the tests that can share a healthy cluster. Many of them wait for a timeout, so the groups run concurrently.

import { describe } from "node:test";
import { startCluster } from "../harness.js";
import { serverApi } from "./api.js";
import { ENV, FORMATS } from "./client.js";
import { closeCodes } from "./closing.js";
import { credentials, expiry } from "./credentials.js";
import { commands, messages } from "./messages.js";
import { presence, settings } from "./presence.js";
import { recovery } from "./recovery.js";
import { otherSdks } from "./sdks.js";

const cluster = await startCluster({ env: ENV });

describe("Centrifugo", { concurrency: true }, () => {
  for (const format of FORMATS) {
    describe(`centrifuge-js with ${format}`, { concurrency: 1 }, () => {
      for (const group of [messages, recovery, presence]) group(cluster, format);
    });
  }
  describe("commands", { concurrency: 1 }, () => commands(cluster));
  describe("credentials", { concurrency: 1 }, () => credentials(cluster));
  describe("server API", { concurrency: 1 }, () => serverApi(cluster));
  describe("settings", { concurrency: 1 }, () => settings(cluster));
  describe("other SDKs", { concurrency: 1 }, () => otherSdks(cluster));
  describe("expiry", () => expiry(cluster));
  describe("close codes", { concurrency: 3 }, () => closeCodes(cluster));
});
