// The devices of a node that is open at first and then requires tokens, and the rate of one user's registrations.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { promisify } from "node:util";
import { Node } from "../browser/console/nodes.js";
import { reservePorts } from "../browser/ports.js";
import { webPushMock } from "./providers/mocks.js";
import { ORIGIN, receives, titles, userToken } from "./push/shop.js";
import { BACKEND, cliJson, remarks, until } from "./support.js";

const [dir, web] = [mkdtempSync(join(tmpdir(), "fanfare-closing-")), await webPushMock()];
const closed = { ...web.env, FANFARE_EDGE__ALLOWED_ORIGINS: ORIGIN };
const node = new Node("n1", await reservePorts(4), dir, "", { env: { ...closed, FANFARE_INSECURE_OPEN: "true" } });
node.args.splice(node.args.indexOf("--seeds"), 2, "--single-node");
process.once("exit", () => node.process.kill("SIGKILL"));
after(async () => {
  await node.kill();
  await web.close();
  rmSync(dir, { recursive: true });
});
await node.start();
await node.passes("readyz");

const env = { FANFARE_URL: node.url, FANFARE_GRPC: node.grpc, FANFARE_OPS: node.ops, FANFARE_TOKEN: BACKEND };
/** @param {string[]} args */
const cli = async (...args) => (await promisify(execFile)(process.env.FANFARE_BIN, args, { env })).stdout;
const cluster = { nodes: [node], cli };
await cli("topic", "set", "now.>", "--push-after=0s");

/** Returns the status of a registration. @param {string} user Empty for no token. @param {{ address: object }} device */
async function register(user, { address }, topics = ["now.anna"]) {
  const headers = { origin: ORIGIN, ...(user && { authorization: `Bearer ${userToken(user)}` }) };
  return (await fetch(`${node.url}/v1/push/device`, { method: "POST", headers, body: JSON.stringify({ topics, ...address }) })).status;
}

/** @param {Record<string, string>} more */
async function restartClosed(more) {
  await node.kill();
  node.env = { ...closed, ...more };
  await node.start();
  await node.passes("readyz");
}

/** @param {string} title */
const notify = (title) => node.publish({ topic: "now.anna", data: { notification: { title } } });

test("a device without a token gets nothing once the node is closed, and is reported until it is removed", async () => {
  const [stranger, anna] = [web.device(), web.device()];
  assert.deepEqual([await register("", stranger), await register("anna", anna)], [200, 200]);
  await notify("open");
  await receives(stranger, "open");

  await restartClosed({});
  // The second notification follows once all devices have been offered the first.
  for (const title of ["closed", "later"]) await notify(title);
  await receives(anna, "later");
  assert.deepEqual(titles(stranger), ["open"]);
  const isReported = async () => (await remarks(cluster)).some((text) => text.includes("fanfare push remove ''"));
  await until("a remark", isReported);
  assert.deepEqual(await cliJson(cluster, "push", "remove", ""), [{ removed: 1 }]);
  await until("the remark to end", async () => !(await isReported()));
});

test("a user's registrations are limited like their publishes, but a logout is not", async () => {
  await restartClosed({ FANFARE_EDGE__PER_SUBJECT__PUBLISHES: "1" });
  const device = web.device();
  await until("a refusal", async () => (await Promise.all([1, 2, 3].map(() => register("ben", device)))).includes(429));
  assert.deepEqual([await register("ben", device, []), await register("cleo", device)], [200, 200]);
});
