// Registers this browser for push notifications, and publishes one.

import { admin } from "/v1/client/admin.js";
import { connect } from "/v1/client/index.js";
import { disablePush, enablePush } from "/v1/client/push.js";
import { at, put } from "./say.js";

const TOPIC = "demo.push";
const RESULTS = {
  enabled: "Published. Close this tab, but not the browser. The nodes need internet access to reach its push service.",
  default: "Allow notifications when the browser asks.",
  denied: "Notifications are blocked for this site. Allow them in the browser's site settings.",
  unsupported: "Push is not available here. It needs HTTPS or localhost, and a window that is not private.",
};

/** Runs `action` on a click, and shows the text that it returns. @param {string} id @param {() => Promise<string>} action */
function onClick(id, action) {
  at(id).addEventListener("click", async () => {
    put(at("push-state"), "Waiting for the browser…");
    put(at("push-state"), await action().catch((error) => `That failed: ${error.message}`));
  });
}

/** @param {string[]} urls The addresses of the nodes. */
export function offerPush(urls) {
  const client = connect(urls);
  at("push-send").disabled = false;
  onClick("push-send", async () => {
    // The prompt must come directly after the click, before the rule is set.
    const permission = await globalThis.Notification?.requestPermission();
    if (permission === "granted") await admin(client).setRule(TOPIC, { push_after: "5s" }, { mayDrop: false });
    const state = await enablePush(client, [TOPIC], { ask: false });
    at("push-off").hidden = state !== "enabled";
    if (state === "enabled") await client.publish(TOPIC, { notification: { title: "Your food has arrived", body: "Sent by the fanfare demo" } });
    return RESULTS[state];
  });
  onClick("push-off", async () => {
    await disablePush(client);
    at("push-off").hidden = true;
    at("push-send").focus();
    return "This browser gets no more notifications.";
  });
}
