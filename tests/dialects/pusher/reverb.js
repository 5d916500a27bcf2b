// What applications rely on that come from Reverb or soketi.

import assert from "node:assert/strict";
import { it } from "node:test";
import { range } from "../harness.js";
import { backend, connect, connectRaw, named, query, REVERB, SUCCEEDED } from "./app.js";

export function reverb({ nodes: [n1, n2], addEdge }) {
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

  it("does not count the escapes that PHP writes in user_info", async (t) => {
    const { data } = await (await connectRaw(t, n1)).join("presence-php", `{"user_id":1,"user_info":"${"\\u0416".repeat(500)}"}`);
    assert.deepEqual(JSON.parse(data).presence.hash, { 1: "Ж".repeat(500) });
  });

  it("passes user_info of up to presence.max_info to the members on other nodes", async (t) => {
    const name = "presence-profiles";
    const node = await addEdge({ env: { FANFARE_PRESENCE__MAX_INFO: "8KiB" } });
    const room = await connect(t, n1, { member: { user_id: "anna" } }).subscribe(name);
    const user_info = "x".repeat(8190);
    await connect(t, node, { member: { user_id: "ben", user_info } }).subscribe(name);
    assert.deepEqual(await room.take("pusher:member_added"), { id: "ben", info: user_info });
    const [{ members }] = await n2.call("members", { topic: `pusher.shop.${name}`, member: "ben" });
    assert.deepEqual(members, [{ id: "ben", data: user_info }]);
  });

  it("greets a client that names no protocol", async (t) => {
    assert.match((await connectRaw(t, n1, { search: "" })).greeting.socket_id, /^\d+\.\d+$/);
  });
}
