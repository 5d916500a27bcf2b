// Laravel Echo, and the Python libraries pusher and Pysher.

import assert from "node:assert/strict";
import { it } from "node:test";
import Echo from "laravel-echo";
import Pusher from "pusher-js";
import { resume } from "../../../clients/js/src/pusher.js";
import { Inbox, program, PYTHON } from "../harness.js";
import { backend, clientOptions, NUMERIC, SHOP } from "./app.js";

/** Registers a callback with each method of an Echo channel, and returns an inbox for each. */
function record(channel, methods) {
  const inboxes = {};
  for (const [method, args] of Object.entries({ subscribed: [], ...methods })) {
    inboxes[method] = new Inbox();
    channel[method](...args, (data) => inboxes[method].push(data));
  }
  return inboxes;
}

export function libraries({ nodes: [n1, n2], edge }) {
  const server = backend(n1);
  function startEcho(t, node, broadcaster, name) {
    const options = clientOptions(node, { member: { user_id: name, user_info: { name } } });
    const echo = new Echo({ ...options, broadcaster, key: SHOP.key, Pusher, withoutInterceptors: true });
    t.after(() => echo.disconnect());
    return echo;
  }

  it("Echo receives events and notifications, and resumes without its own toOthers() events", async (t) => {
    const echo = startEcho(t, edge, "reverb", "ida");
    resume(echo.connector.pusher);
    const orders = record(echo.channel("orders.1"), { listen: ["OrderShipped"] });
    const user = record(echo.private("App.Models.User.1"), { notification: [] });
    const vault = record(echo.encryptedPrivate("vault"), { listen: [".opened"] });
    for (const { subscribed } of [orders, user, vault]) await subscribed.next();
    const socket_id = echo.socketId();
    echo.disconnect();
    await server.trigger("orders.1", "App\\Events\\OrderShipped", { id: 1 }, { socket_id });
    await server.trigger("orders.1", "App\\Events\\OrderShipped", { id: 2 });
    await server.trigger("private-App.Models.User.1", "Illuminate\\Notifications\\Events\\BroadcastNotificationCreated", { id: 3 });
    await server.trigger("private-encrypted-vault", "opened", { id: 4 });
    echo.connector.pusher.connect();
    assert.deepEqual(await Promise.all([orders.listen.next(), user.notification.next(), vault.listen.next()]), [{ id: 2 }, { id: 3 }, { id: 4 }]);
  });

  it("Echo joins, whispers and leaves", async (t) => {
    const room = record(startEcho(t, n2, "pusher", "jan").join("chat.1"), { here: [], joining: [], leaving: [], listenForWhisper: ["typing"] });
    assert.deepEqual(await room.here.next(), [{ name: "jan" }]);
    const kim = startEcho(t, edge, "reverb", "kim");
    assert.equal((await record(kim.join("chat.1"), { here: [] }).here.next()).length, 2);
    assert.deepEqual(await room.joining.next(), { name: "kim" });
    kim.join("chat.1").whisper("typing", { draft: "he" });
    assert.deepEqual(await room.listenForWhisper.next(), { draft: "he" });
    kim.leave("chat.1");
    assert.deepEqual(await room.leaving.next(), { name: "kim" });
  });

  it("Pysher receives what Python's pusher publishes", async (t) => {
    await program(t, PYTHON, [`${import.meta.dirname}/python_clients.py`, n1.port, edge.port, NUMERIC.appId, NUMERIC.key, NUMERIC.secret]).succeeds();
  });
}
