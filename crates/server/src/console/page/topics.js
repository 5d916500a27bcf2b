// The list of topics, with a search by prefix.

import { request } from "./api.js";
import { empty, field, form, h, heading, input, notice, row, submit, table } from "./dom.js";
import { bytes, count } from "./format.js";
import { PAGE_SIZE, pagedList } from "./list.js";
import { endBadge } from "./messages.js";
import { href, topicLink } from "./routes.js";

const TYPING_PAUSE_MS = 250;

/** @param {Topic[]} topics */
const topicTable = (topics) => table(topics, {
  Topic: ({ topic, end }) => (end ? row(topicLink(topic), endBadge(end)) : topicLink(topic)),
  Class: (topic) => topic.class,
  Messages: ({ messages }) => count(messages),
  Size: (topic) => bytes(topic.bytes),
  "Kept for": ({ rules }) => String(rules.retain_age),
});

/** @param {string} prefix */
function noTopics(prefix) {
  if (!prefix) return empty("There are no topics yet. Type a name above to open one and publish its first message.");
  const open = prefix.endsWith(".") ? [] : [" You can still open ", topicLink(prefix), " to watch it or publish to it."];
  return empty("No topic begins with this text. Names are case-sensitive.", ...open);
}

/** @type {View} */
export function topicsPage(query, signal) {
  const search = input({ type: "search", value: query.get("prefix") ?? "", placeholder: "orders.", maxlength: "255" });
  // No name contains a wildcard, so a pattern such as `orders.>` searches for the text before it.
  const prefix = () => search.value.trim().split(/[*>]/)[0];
  const list = pagedList(signal, async (after, signal) => {
    const wanted = { prefix: prefix(), after, limit: PAGE_SIZE, allow_partial: "true" };
    const { topics, more, missing_shards: missing } = await request("v1/topics", wanted, { signal });
    const warning = missing.length > 0 &&
      notice("warn", "The list is incomplete", h("p", {}, `It lacks the topics of the shards that did not respond: ${missing.join(", ")}.`));
    return { content: [warning, topics.length > 0 ? topicTable(topics) : !warning && noTopics(prefix())], next: more && topics.at(-1)?.topic };
  });
  let timer = 0;
  function find() {
    clearTimeout(timer);
    if (signal.aborted) return;
    history.replaceState(null, "", href("topics", { prefix: prefix() }));
    list.reset();
  }
  search.addEventListener("input", () => {
    clearTimeout(timer);
    timer = setTimeout(find, TYPING_PAUSE_MS);
  });
  return [
    heading("Topics", "Open a topic to read its history, watch it live, or publish a test message.",
      h("a", { href: href("tenants", { pattern: "*.>" }) }, "Size and rate by prefix")),
    h("section", { class: "card" }, form("fields", find, field("Name begins with", search), submit("Search")), list.element),
  ];
}
