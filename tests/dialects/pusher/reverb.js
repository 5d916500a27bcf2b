// What applications rely on that come from Reverb or soketi.

import assert from "node:assert/strict";
import { it } from "node:test";
import { range } from "../harness.js";
import { connect, connectRaw, REVERB } from "./app.js";

export function reverb({ nodes: [n1, n2] }) {
  it("passes on a burst of client events if the app has no rate", async (t) => {
    const [sender, reader] = await Promise.all([n1, n2].map((node) => connect(t, node, { app: REVERB }).subscribe("private-call")));
    for (const data of range(1, 60)) sender.source.trigger("client-candidate", data);
    assert.deepEqual(await reader.through(60), range(1, 60));
  });

  it("greets a client that names no protocol", async (t) => {
    assert.match((await connectRaw(t, n1, { search: "" })).greeting.socket_id, /^\d+\.\d+$/);
  });
}
