// The values of a topic, by name.

import { request } from "./api.js";
import { card, code, empty, field, form, h, hint, input, prose, submit } from "./dom.js";
import { plural } from "./format.js";
import { PAGE_SIZE, pagedList } from "./list.js";
import { messageItem } from "./messages.js";

/** @param {string} topic @param {AbortSignal} signal @param {() => void} onDeleted */
export function stateCard(topic, signal, onDeleted) {
  const search = input({ type: "search", maxlength: "128" });
  let prefix = "";

  // A response has up to 4 MiB of values, so it is requested again only on demand.
  const list = pagedList(signal, async (after = "", signal) => {
    const { head, items } = await request("v1/state", { topic, prefix }, { signal });
    if (items.length === 0) {
      const none = prefix ? "No name begins with this text." : "This topic has no values. They need the rule `state`, and messages with `set`.";
      return { content: [empty(...prose(none))] };
    }
    const rest = items.filter(({ set }) => set > after), page = rest.slice(0, PAGE_SIZE);
    const values = h("ol", { class: "messages" }, ...page.map((value) => messageItem(topic, value, deleted)));
    return { content: [hint(`${plural(items.length, "value")} as of `, code(head)), values], next: rest.length > PAGE_SIZE && page.at(-1)?.set };
  });

  function deleted() {
    list.reload();
    onDeleted();
  }

  function find() {
    prefix = search.value.trim();
    list.reset();
  }

  return card("State", form("fields", find, field("Name begins with", search), submit("Load")), list.element);
}
