// What applications rely on that come from Reverb or soketi.

import assert from "node:assert/strict";
import { it } from "node:test";
import { range } from "../harness.js";
import { backend, connect, connectRaw, named, query, REVERB, SUCCEEDED } from "./app.js";

export function reverb({ nodes: [n1, n2] }) {
  it("passes on a burst of client events if the app has no rate", async (t) => {
    const [sender, reader] = await Promise.all([n1, n2].map((node) => connect(t, node, { app: REVERB }).subscribe("private-call")));
    for (const data of range(1, 60)) sender.source.trigger("client-candidate", data);
    assert.deepEqual(await reader.through(60), range(1, 60));
  });

  it("sends integer ids as numbers if the app asks for that", async (t) => {
    const name = "presence-numbers";
    const [first, second] = [[n1, "anna"], [n2, 2]].map(([node, user_id]) => connect(t, node, { app: REVERB, member: { user_id } }));
    const room = await first.subscribe(name);
    const { source } = await second.subscribe(name);
    assert.equal((await room.take("pusher:member_added")).id, 2);
    assert.deepEqual((await second.frames.next(named(SUCCEEDED))).data.presence.ids, [2, "anna"]);
    assert.deepEqual(new Set((await query(backend(n1, REVERB), `/channels/${name}/users`)).users.map(({ id }) => id)), new Set([2, "anna"]));
    source.trigger("client-typing", {});
    assert.equal((await first.frames.next(named("client-typing"))).user_id, 2);
    second.pusher.unsubscribe(name);
    assert.equal((await room.take("pusher:member_removed")).id, 2);
  });

  it("greets a client that names no protocol", async (t) => {
    assert.match((await connectRaw(t, n1, { search: "" })).greeting.socket_id, /^\d+\.\d+$/);
  });
}
