// Webhooks on a healthy cluster. The stories use separate topics, and run concurrently.

import assert from "node:assert/strict";
import { createServer } from "node:https";
import { describe, test } from "node:test";
import { certificate } from "../providers/server.js";
import { Endpoint, cliJson, createHook, range, startCluster, until } from "../support.js";
import { commands } from "./commands.js";
import { requests } from "./requests.js";
import { retries } from "./retries.js";
import { change, publish, reaches, receives } from "./support.js";

const [trusted, added] = [certificate(), certificate()];
const cluster = await startCluster({ env: { SSL_CERT_FILE: trusted.file, FANFARE_OUTBOUND__CA_FILE: added.file } });

describe("webhooks", { concurrency: 8 }, () => {
  for (const stories of [retries, requests, commands]) stories(cluster);

  test("an https endpoint needs a certificate that the machine or `outbound.ca_file` trusts", async (t) => {
    const hook = await createHook(t, cluster, "tls", ["--topic=tls"]);
    const [unknown, known, alsoKnown] = await Promise.all([certificate(), trusted, added].map((keys) => Endpoint.start(t, createServer(keys))));
    const moveTo = ({ url }) => change(cluster, "set", "tls", "--url", url.replace("http", "https"));
    await moveTo(unknown);
    await publish(cluster, "tls", 1);
    assert.match((await reaches(hook, { state: "failing" })).last_error, /certificate/);
    await moveTo(Object.assign(known, { secret: hook.secret }));
    await receives(known, "tls", 1);
    await moveTo(Object.assign(alsoKnown, { secret: hook.secret }));
    await until("a request to the endpoint whose authority was added", async () => {
      await publish(cluster, "tls", 2);
      return alsoKnown.requests.length > 0;
    });
    assert.deepEqual(unknown.requests, []);
  });
});

test("a cluster has at most 32 hooks", async (t) => {
  const { url } = await Endpoint.start(t);
  const create = (number) => cluster.cli("hook", "create", `many-${number}`, url, "--topic=unused");
  for (const number of range((await cliJson(cluster, "hook", "list")).length + 1, 32)) await create(number);
  await assert.rejects(create(33), { code: 4, stderr: /limit_exceeded.*32 hooks/ });
  await cluster.cli("hook", "delete", "many-32");
  await create(33);
});
