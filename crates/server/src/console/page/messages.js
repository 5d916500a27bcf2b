// The messages of a topic, the newest first. The first page is live.

import { request } from "./api.js";
import { confirmAction } from "./dialog.js";
import { badge, button, card, code, empty, field, form, h, input, loading, row, time, update } from "./dom.js";
import { count, visible } from "./format.js";
import { PAGE_SIZE, Pager } from "./list.js";
import { userLink } from "./routes.js";
import { repeat, restartable } from "./tasks.js";

const PREVIEW_CHARACTERS = 600;
const PREVIEW_LINES = 12;
const ONE_LINE_JSON = 90;
const POLL_SECONDS = 20;
const MIN_REDRAW_MS = 300;

/** @param {Message} message */
function payloadText({ data, data_base64, content_type }) {
  if (data_base64 !== undefined) return data_base64;
  if (typeof data === "string" && /^text\//i.test(content_type)) return data;
  const json = JSON.stringify(data);
  return json.length <= ONE_LINE_JSON ? json : JSON.stringify(data, null, 2);
}

/** @param {Message} message */
function payload(message) {
  const text = payloadText(message);
  if (!text) return [h("span", { class: "hint" }, "Empty payload")];
  const preview = text.slice(0, PREVIEW_CHARACTERS).split("\n", PREVIEW_LINES).join("\n");
  const block = h("pre", {}, visible(preview));
  const expand = button(`Show all ${count(text.length)} characters`, () => {
    block.textContent = visible(text);
    block.tabIndex = 0;
    block.focus();
    expand.remove();
  }, { class: "small" });
  return [block, preview !== text && row(expand)];
}

/** @param {string} end */
export const endBadge = (end) => badge(end === "done" || end === "stopped" ? "plain" : "warn", `ended: ${end}`);

/** @param {string} topic @param {Message} message @param {() => void} onDeleted */
function confirmDeletion(topic, message, onDeleted) {
  const { position, set } = message;
  const announce = input({ type: "checkbox" });
  confirmAction("Delete", `Delete message ${position}?`, [
    ...payload(message),
    h("p", {}, "This cannot be undone. Readers get a gap in its place."),
    set && h("p", {}, "If it is the current value of ", code(set), ", that is removed too, and clients are always told."),
    h("label", { class: "check" }, announce, h("span", {}, "Tell clients that already have it, with a ", code("$deleted"), " event")),
  ], async () => {
    await request("v1/messages", { topic, position, announce: String(announce.checked) }, { method: "DELETE" });
    onDeleted();
  });
}

/** @param {string} topic @param {Message} message @param {() => void} onDeleted */
export function messageItem(topic, message, onDeleted) {
  const { position, event, end, set, unset, by, tags = {}, content_type, data_base64 } = message;
  const remove = button("Delete", () => confirmDeletion(topic, message, onDeleted),
    { class: "small quiet", "aria-label": `Delete message ${position}` });
  const details = row(
    h("strong", {}, time(message.time)),
    h("span", { class: "hint" }, code(position)),
    event && badge("plain", event),
    end && endBadge(end),
    set && h("span", {}, "sets ", code(set)),
    unset && h("span", {}, "unsets ", code(unset)),
    by && h("span", {}, "by ", userLink(by)),
    h("span", { class: "hint" }, content_type.split(";")[0], data_base64 !== undefined && ", as Base64"),
    ...Object.entries(tags).map(([key, value]) => code(`${key}:${value}`)));
  return h("li", { "data-position": position }, h("div", { class: "row spread" }, details, remove), ...payload(message));
}

/**
 * Makes the list show `messages`. Those that it already shows stay in place, and so keep their focus and selection.
 * @param {HTMLElement} list @param {Message[]} messages @param {(message: Message) => Element} build
 */
function showMessages(list, messages, build) {
  const shown = new Map([...list.children].map((item) => [item.getAttribute("data-position"), item]));
  const items = messages.map((message) => shown.get(message.position) ?? build(message));
  for (const item of shown.values()) if (!items.includes(item)) item.remove();
  for (const [index, item] of items.entries()) if (!item.parentNode) list.insertBefore(item, list.children[index]);
}

/** @param {string} topic @param {AbortSignal} parent */
export function messagesCard(topic, parent) {
  const [errors, placeholder, state] = [h("div"), h("div", {}, loading()), h("span")];
  const list = h("ol", { class: "messages" });
  const pager = new Pager(["Newer", "Older"], reload);
  const restart = restartable(parent);
  const until = input({ type: "datetime-local", step: "1", required: "", max: "9999-12-31T23:59" });
  let paused = false;
  /** Where the first page begins, or "" for the newest message. */
  let start = "";
  const isLive = () => !paused && !start && !pager.key;

  const toggle = button("Pause", () => {
    paused = isLive();
    until.value = "";
    if (paused) stop();
    else jumpTo("");
  });

  /** @param {string} before */
  function jumpTo(before) {
    start = before;
    pager.reset();
    reload();
  }

  /** Ends the current requests, and returns the signal for the next ones. */
  function stop() {
    update(state, isLive() ? badge("good", "Live") : badge("plain", "Paused"));
    toggle.textContent = isLive() ? "Pause" : "Go live";
    return restart();
  }

  // A long poll only signals that there is news, and the page is then read again. So even the busiest topic costs a
  // few requests a second, and deleted or trimmed messages disappear.
  function reload() {
    const signal = stop();
    let cursor = "";
    repeat(errors, signal, async () => {
      const since = cursor;
      // After a failure, the next attempt must not wait for news.
      cursor = "";
      if (since) await request("v1/poll", { topic, cursor: since, wait: POLL_SECONDS, limit: 1 }, { signal });
      const head = isLive() ? await request("v1/poll", { topic, from: "latest" }, { signal }) : null;
      const page = await request("v1/history", { topic, before: pager.key ?? start, limit: PAGE_SIZE }, { signal });
      cursor = head?.cursor ?? "";
      showMessages(list, page.items, (message) => messageItem(topic, message, reload));
      const none = isLive() ? "No messages. New ones appear here as they are published." : "No messages in this range.";
      update(placeholder, page.items.length === 0 && empty(none));
      pager.loaded(page.more && page.before);
      return isLive();
    }, MIN_REDRAW_MS);
  }

  reload();
  const jump = form("row jump", () => jumpTo(`time:${new Date(until.value).toISOString()}`),
    field("Before", until), h("button", {}, "Go"));
  return card("Messages", h("div", { class: "heading" }, row(toggle, state), jump), errors, placeholder, list, pager.element);
}
