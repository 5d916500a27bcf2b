// The page of one topic, with tabs for its messages, state, subscribers, members and rules.

import { findTopic } from "./api.js";
import { code, facts, h, heading, hint } from "./dom.js";
import { bytes, count, plural } from "./format.js";
import { membersCard } from "./members.js";
import { endBadge, messagesCard } from "./messages.js";
import { offset } from "./names.js";
import { publishCard } from "./publish.js";
import { href } from "./routes.js";
import { topicRulesCard } from "./rules.js";
import { sessionsCard } from "./sessions.js";
import { stateCard } from "./state.js";
import { panel } from "./tasks.js";

/** @param {Topic | null} topic */
function summary(topic) {
  if (!topic) return hint("This topic is not listed: it has had no messages, or has been unused for a long time.");
  /** @type {[Child, Child][]} */
  const figures = [
    ["Class", topic.class],
    ["Messages", count(topic.messages)],
    ["Size", bytes(topic.bytes)],
    ["Trimmed", count(Math.max(0, offset(topic.start) - 1))],
    ["Keeps at most", `${topic.rules.retain_age}, ${plural(Number(topic.rules.retain_count), "message")}`],
  ];
  if (topic.values) figures.push(["Values", `${count(topic.values)}, ${bytes(topic.value_bytes ?? 0)}`]);
  if (topic.end) figures.push(["End", endBadge(topic.end)]);
  return facts("figures", figures);
}

/** @type {View} */
export function topicPage(query, signal) {
  const topic = query.get("topic") ?? "";
  const figures = panel(signal, async (signal) => [summary(await findTopic(topic, signal))]);
  const tabs = Object.entries({
    Messages: () => h("div", { class: "columns" }, messagesCard(topic, signal), publishCard(topic, figures.reload)),
    State: () => stateCard(topic, signal, figures.reload),
    Subscribers: () => sessionsCard("Subscribers", { topic }, signal).element,
    Members: () => membersCard(topic, signal),
    Rules: () => topicRulesCard(topic, signal),
  });
  const [selected, content] = tabs.find(([name]) => name.toLowerCase() === query.get("tab")) ?? tabs[0];
  const links = tabs.map(([name]) =>
    h("a", { href: href("topics", { topic, tab: name.toLowerCase() }), "aria-current": name === selected ? "page" : "false" }, name));
  return [heading(code(topic), null), figures.element, h("nav", { "aria-label": "Topic" }, ...links), content()];
}
