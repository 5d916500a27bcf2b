// The open sessions of all nodes, and disconnecting them.

import { request } from "./api.js";
import { confirmAction } from "./dialog.js";
import { badge, button, card, code, empty, h, hint, notice, row, table, update } from "./dom.js";
import { age, count, plural, visible } from "./format.js";
import { PAGE_SIZE, pagedList } from "./list.js";
import { topicLink, userLink } from "./routes.js";

const SHOWN_TOPICS = 4;

/** @param {Unresponsive} nodes @param {string} effect */
export const unresponsiveNotice = (nodes, effect) => nodes.length > 0 &&
  notice("warn", `No response from ${nodes.map(({ node }) => node).join(", ")}`, h("p", {}, effect));

/** @param {{subject: string} | {session: string}} target @param {(...result: Child[]) => void} onDone */
export function confirmDisconnect(target, onDone) {
  const what = "subject" in target ? ["every session of ", code(target.subject)] : ["the session ", code(target.session)];
  confirmAction("Disconnect", "subject" in target ? "Disconnect this user?" : "Disconnect this session?", [
    h("p", {}, "This ends ", ...what, ". The client does not reconnect by itself, but its token stays valid."),
  ], async () => {
    const { closed, unresponsive } = await request("v1/disconnect", {}, { method: "POST", body: JSON.stringify(target) });
    onDone(notice("good", `Closed ${plural(closed, "session")}`), unresponsiveNotice(unresponsive, "Sessions there may still be open."));
  });
}

/** @param {Session} session */
function subscriptions({ topics, topic_count, patterns = [], lag }) {
  const shown = [...patterns, ...topics.map(({ topic }) => topic)].slice(0, SHOWN_TOPICS);
  const others = patterns.length + topic_count - shown.length;
  return shown.length > 0 &&
    row(...shown.map(topicLink), others > 0 && `and ${count(others)} more`, lag > 0 && badge("warn", `${count(lag)} behind`));
}

/** @param {string} title @param {{subject?: string, topic?: string}} filter @param {AbortSignal} signal */
export function sessionsCard(title, filter, signal) {
  const result = h("div", { class: "stack", role: "status" });
  /** @param {Child[]} notices */
  function onDisconnected(...notices) {
    update(result, ...notices);
    list.reload();
  }
  /** @type {Record<string, (session: Session) => Child>} */
  const columns = {
    User: ({ subject }) => (subject ? userLink(subject, filter.topic) : "anonymous"),
    Session: ({ session, transport, node }) => h("div", {}, code(session), hint(`${transport} on ${node}`)),
    Client: ({ name, agent, address }) => h("div", { title: agent ?? "" }, address, hint(visible(name ?? agent?.split(" ")[0] ?? ""))),
    Topics: subscriptions,
    "Open for": ({ age_ms }) => age(age_ms),
    Action: ({ session }) => button("Disconnect", () => confirmDisconnect({ session }, onDisconnected),
      { class: "small danger", "aria-label": `Disconnect ${session}` }),
  };
  if (filter.subject) delete columns.User;
  const list = pagedList(signal, async (after, signal) => {
    const { sessions, more, unresponsive } = await request("v1/sessions", { ...filter, after, limit: PAGE_SIZE }, { signal });
    const rows = sessions.length > 0 ? table(sessions, columns) : empty("No open sessions. A client that polls has none.");
    return { content: [unresponsiveNotice(unresponsive, "Sessions there are not listed."), rows], next: more && sessions.at(-1)?.session };
  }, true);
  return { element: card(title, result, list.element), reload: list.reload };
}
