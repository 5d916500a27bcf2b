// Starts the console: shows the page that the URL names, or asks for the credential that it needs.

import { credentials, rejections } from "./api.js";
import { badge, empty, h, update } from "./dom.js";
import { hooksPage } from "./hooks.js";
import { monitor } from "./monitor.js";
import { overviewPage } from "./overview.js";
import { currentRoute, href } from "./routes.js";
import { rulesPage } from "./rules.js";
import { signInForm } from "./sign-in.js";
import { restartable } from "./tasks.js";
import { tenantsPage } from "./tenants.js";
import { topicPage } from "./topic.js";
import { topicsPage } from "./topics.js";
import { userPage } from "./user.js";
import { usersPage } from "./users.js";

const KINDS = /** @type {const} */ (["ops", "admin"]);
const [main, cluster, signOut] = ["view", "cluster", "sign-out"]
  .map((id) => /** @type {HTMLElement} */ (document.getElementById(id)));
const restartPage = restartable();

/** The credentials that the node has asked for, each with the reason if one was rejected. @type {Map<string, string | null>} */
const needed = new Map();

/** @param {string} page @param {URLSearchParams} query @returns {View} */
function viewFor(page, query) {
  if (page === "topics") return query.get("topic") ? topicPage : topicsPage;
  if (page === "users") return query.get("subject") ? userPage : usersPage;
  if (page === "hooks") return hooksPage;
  if (page === "tenants") return tenantsPage;
  return page === "rules" ? rulesPage : overviewPage;
}

/** @param {import("./api.js").CredentialKind} kind */
const askFor = (kind) => signInForm(kind, needed.get(kind) ?? null, () => {
  needed.delete(kind);
  if (kind === "ops") monitor.start();
  render();
});

/** @param {View} view @param {URLSearchParams} query @param {AbortSignal} signal */
function content(view, query, signal) {
  if (needed.has("ops")) return [askFor("ops")];
  if (!monitor.overview) {
    monitor.addEventListener("change", render, { signal });
    return [empty(monitor.error ? `${monitor.error.message} Retrying…` : "Loading…")];
  }
  const allowed = !needed.has("admin") && (monitor.overview.open || credentials.get("admin"));
  return view === overviewPage || allowed ? view(query, signal) : [askFor("admin")];
}

function render() {
  const { page, query } = currentRoute();
  main.replaceChildren();
  update(main, ...content(viewFor(page, query), query, restartPage()));
  for (const link of document.querySelectorAll(".top nav a")) {
    link.ariaCurrent = link.getAttribute("href") === href(page) ? "page" : null;
  }
  signOut.hidden = !KINDS.some(credentials.get);
  document.title = `${main.querySelector("h1")?.textContent ?? "Console"} · fanfare`;
  const focused = /** @type {HTMLElement} */ (main.querySelector("[autofocus]") ?? main);
  focused.focus({ preventScroll: true });
}

for (const kind of KINDS) {
  rejections.addEventListener(kind, (event) => {
    if (needed.has(kind)) return;
    const reason = /** @type {CustomEvent<string | null>} */ (event).detail ?? "It is not the token of this node.";
    needed.set(kind, credentials.get(kind) && reason);
    credentials.remove(kind);
    if (kind === "ops") monitor.stop();
    render();
  });
}
monitor.addEventListener("change", () => {
  update(cluster, h("span", { class: "hint" }, monitor.overview?.cluster), badge(...monitor.health));
});
signOut.addEventListener("click", () => {
  KINDS.forEach(credentials.remove);
  monitor.forget();
  location.reload();
});
addEventListener("pagehide", () => monitor.save());
addEventListener("hashchange", () => {
  render();
  scrollTo(0, 0);
});
monitor.start();
render();
