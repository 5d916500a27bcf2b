// A user's trace as a timeline, the newest event first.

import { badge, button, card, code, empty, h, hint, prose, row, time, update } from "./dom.js";
import { count, dateTime, sentence, visible } from "./format.js";
import { topicLink } from "./routes.js";

const EVENTS_AT_A_TIME = 50;
const TIME_ZONE = Intl.DateTimeFormat().resolvedOptions().timeZone;

/** @type {Record<string, [Tone, string]>} */
const KINDS = {
  connected: ["good", "Connected"],
  subscribed: ["good", "Subscribed"],
  refused: ["bad", "Refused"],
  ended: ["plain", "Topic ended"],
  gap: ["warn", "Gap"],
  disconnected: ["plain", "Disconnected"],
  device: ["plain", "Device"],
  push_sent: ["good", "Push sent"],
  push_skipped: ["plain", "Push skipped"],
  push_failed: ["bad", "Push failed"],
};

/** @param {TraceEvent} event */
function description({ kind, code, position, detail }) {
  const extra = sentence(detail ?? "");
  if (kind === "subscribed" && position) {
    return `${code === "latest" ? "Asked only for new messages," : "Asked for the messages"} after ${position}. ${extra}`;
  }
  if (kind.startsWith("push_")) return `Message ${position}. ${extra}`;
  return code === "client" ? `The client closed the connection, or lost it. ${extra}` : extra;
}

/** @param {TraceEvent} event */
function eventItem(event) {
  const kind = event.kind === "refused" && event.code === "topic_ended" ? "ended" : event.kind;
  const [usual, title] = KINDS[kind] ?? ["plain", kind];
  const tone = event.kind === "disconnected" && event.code !== "client" ? "warn" : usual;
  const source = [event.node, event.transport, event.session, event.address, event.client].filter(Boolean).join(" · ");
  const positions = Object.entries(event.positions ?? {}).map(([topic, position]) => h("span", {}, topicLink(topic), " ", code(position)));
  const repeats = event.count && event.last_time ? `${count(event.count)} times, last at ${dateTime(event.last_time)}` : "";
  return h("li", { class: tone },
    time(event.time),
    h("div", {},
      row(h("strong", {}, title), event.topic && topicLink(event.topic), event.code && badge(tone === "good" ? "plain" : tone, event.code), repeats),
      h("p", {}, ...prose(description(event))),
      positions.length > 0 && row("Last sent:", ...positions),
      hint(visible(source))));
}

export function timelineCard() {
  const summary = h("div");
  const list = h("ol", { class: "timeline" });
  /** @type {TraceEvent[]} */
  let events = [];
  let limit = EVENTS_AT_A_TIME;
  const older = button("Show older events", () => {
    limit += EVENTS_AT_A_TIME;
    draw();
  }, { hidden: "" });

  function draw() {
    update(list, ...events.slice(-limit).reverse().map(eventItem));
    older.hidden = events.length <= limit;
  }

  /** @param {Trace} trace */
  function show(trace) {
    events = trace.events;
    const since = trace.more ? events[0].time : trace.since;
    update(summary,
      since && hint(`Newest first, in your time zone (${TIME_ZONE}). The trace reaches back to `, time(since), "."),
      events.length === 0 && empty("No events."));
    draw();
  }
  return { element: card("Timeline", summary, list, older), show };
}
