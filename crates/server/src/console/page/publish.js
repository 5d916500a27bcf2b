// The form that publishes a test message.

import { request } from "./api.js";
import { errorNotice, field, form, h, hint, input, notice, submit, update } from "./dom.js";

/** @param {string} topic @param {() => void} onPublished */
export function publishCard(topic, onPublished) {
  const payload = h("textarea", { rows: "5", spellcheck: "false", placeholder: '{"text": "hello"}', required: "" });
  const format = h("select", {},
    h("option", { value: "" }, "Automatic"),
    h("option", { value: "application/json" }, "JSON"),
    h("option", { value: "text/plain; charset=utf-8" }, "Text"));
  const event = input({ maxlength: "64" });
  const result = h("div", { role: "status" });
  let pending = false;

  async function publish() {
    if (pending) return;
    pending = true;
    const body = payload.value;
    // What looks like JSON is sent as JSON, so that a typo is reported instead of being published as text.
    const type = format.value || (/^\s*[{[]/.test(body) ? "application/json" : "text/plain; charset=utf-8");
    update(result, hint("Publishing…"));
    try {
      const { position } = await request("v1/publish", { topic, event: event.value.trim() }, { method: "POST", body, type });
      update(result, notice("good", `Published at ${position}`));
      onPublished();
    } catch (error) {
      update(result, errorNotice("Publishing failed", error));
    }
    pending = false;
  }

  const content = h("div", { class: "stack" },
    hint(topic === "mercure.updates" ? "Mercure clients receive only updates that were published to the hub."
      : "Every subscriber receives it, like any other message."),
    form("stack", publish,
      field("Payload", payload),
      h("div", { class: "fields" }, field("Format", format), field("Event (optional)", event)),
      submit("Publish")),
    result);
  const card = h("details", { class: "card publish" }, h("summary", {}, h("h2", {}, "Publish a test message")), content);
  // On a narrow screen the form stands above the messages, and would push them out of view.
  card.open = !matchMedia("(max-width: 900px)").matches;
  return card;
}
