// Connects a page to the cluster. A message only says that something has changed: the HTML comes from the application.

import { connect } from "/fanfare/index.js";
import { enablePush } from "/fanfare/push.js";

const { nodes, topic, tokenUrl } = document.body.dataset;

/** @returns {Promise<string>} */
async function token() {
  const response = await fetch(tokenUrl);
  if (!response.ok) throw new Error(`no token: ${response.status}`);
  return response.text();
}

// If its node fails, the client resumes the stream of server-sent events at another one.
const fanfare = connect(nodes.split(","), { token, transports: ["sse"] });
const refresh = () => document.getElementById("orders").dispatchEvent(new Event("refresh"));
// The first refresh shows what changed while the page was loading. With `seen`, what a visible page shows is not pushed.
const bell = document.getElementById("notify");
fanfare.subscribe(topic, refresh, { gap: refresh, seen: Boolean(bell) }).ready.then(refresh);

fanfare.watch(({ state }) => {
  const text = { live: "Live", closed: "Please reload" }[state] ?? "Connecting…";
  Object.assign(document.getElementById("status"), { className: state, textContent: text });
});

document.addEventListener("htmx:afterRequest", ({ detail }) => {
  if (detail.requestConfig.verb === "post") document.getElementById("error").hidden = Boolean(detail.successful);
});

const LABELS = {
  default: "Notify me",
  enabled: "Notifications are on",
  denied: "Notifications are blocked",
  unsupported: "No notifications in this browser",
};

/** @param {boolean} ask Whether the browser may prompt, which it allows only after a click. */
async function notify(ask) {
  try {
    const state = await enablePush(fanfare, [topic], { ask });
    Object.assign(bell, { textContent: LABELS[state], disabled: state !== "default" });
  } catch (error) {
    console.warn(error);
    bell.textContent = "Notifications failed. Try again";
  }
}

if (bell) {
  bell.onclick = () => notify(true);
  notify(false);
}
