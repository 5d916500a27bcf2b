// One connection for each Centrifugo user, across nodes.

import assert from "node:assert/strict";
import { test } from "node:test";
import { startCluster, until } from "../harness.js";
import { assertHas } from "../outcomes.js";
import { ENV, connect, publish } from "./client.js";

const { nodes, edge } = await startCluster({
  env: { ...ENV, FANFARE_CENTRIFUGO__PERSONAL_CHANNEL: "true", FANFARE_CENTRIFUGO__SINGLE_CONNECTION: "true" },
});

test("one of a user's simultaneous connections stays, until a newer one closes it", async (t) => {
  const clients = nodes.map((node) => connect(t, node));
  const remaining = () => clients.filter((client) => client.named("disconnected").length === 0);
  await until("all but one connection to end", () => remaining().length <= 1);
  const [last] = remaining();
  await last.id();
  await publish(edge, "#anna", "hi");
  await last.receives(["hi"]);

  const newest = connect(t, edge);
  for (const client of clients) assertHas(await client.event("disconnected"), { code: 3504, reason: "connection limit" });
  await newest.id();
  assert.equal(newest.sdk.state, "connected");
});
