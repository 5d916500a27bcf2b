// One story: its place in the topic, where it is connected, how it is lost, how it comes back, and
// what its card says of that. How bytes travel is the affair of its transport (bell, score, chat,
// track), which opens a link and tells it what came.

import { above, bytes, codeWords, count, delay, el, gapWords, pause, put } from "./say.js";
import { Meter } from "./meter.js";

// How long a dropped reader stays away.
const AWAY = 3000;
const SHOWN = 30;
// What a new reader is shown of the past.
export const FIRST = "last:5";

/** One connection, or one chain of polls. Nothing that it says counts once it is over. */
class Link {
  constructor(story, node) {
    this.story = story;
    this.node = node;
    this.base = node.base;
    this.over = false;
    this.stop = new AbortController();
  }

  get signal() {
    return this.stop.signal;
  }

  end() {
    this.over = true;
    this.stop.abort();
  }

  /** The answer to attaching: recovered, gap or latest; `head` is what is there to come. */
  answered(answer) {
    if (!this.over) this.story.answered(answer);
  }

  items(items, cursor) {
    if (!this.over) this.story.items(items, cursor);
  }

  /** The end, by this code; `wait` in ms is the node's advice, `stay` says that trying again is vain. */
  lost(code, { wait = 0, stay = false } = {}) {
    if (this.over) return;
    this.end();
    this.story.lost(this, code, wait, stay);
  }
}

export class Story extends EventTarget {
  constructor(key, nodes, open, show) {
    super();
    Object.assign(this, { key, nodes, open, show });
    this.topic = `demo.${key}`;
    this.meter = new Meter();
    this.card = document.getElementById(key);
    this.list = document.getElementById(`${key}-list`);
    this.state = "searching";
    this.at = null;
    this.cursor = null;
    this.position = null;
    this.link = null;
    this.last = null;
    this.value = null;
    this.failures = 0;
    this.resumes = 0;
    this.turn = 0;
    this.back = null;
    this.live = false;
    this.build();
  }

  build() {
    const controls = document.getElementById("controls").content.cloneNode(true);
    this.parts = Object.fromEntries(
      ["where", "notice", "whole", "drop", "kill", "how"].map((name) => [name, controls.querySelector(`.${name}`)]),
    );
    for (const figure of ["requests", "bytes", "delay"]) {
      this.parts[figure] = controls.querySelector(`[data-cost="${figure}"]`);
    }
    const title = this.card.querySelector("h2");
    const { drop, kill, how } = this.parts;
    for (const [button, name] of [[drop, "drop"], [kill, "kill"]]) {
      button.id = `${this.key}-${name}`;
      button.setAttribute("aria-labelledby", `${button.id} ${title.id}`);
    }
    drop.addEventListener("click", () => this.drop());
    kill.addEventListener("click", () => void this.nodes.act(this.at, "kill"));
    this.nodes.addEventListener("change", () => this.paint());
    put(how, this.card.dataset.tip);
    this.card.append(controls);
    this.say("Nothing missed so far.");
    this.paint();
  }

  start(number) {
    this.join(number);
  }

  join(number) {
    const node = this.nodes.node(number);
    this.turn += 1;
    this.at = number;
    this.state = "joining";
    this.link = new Link(this, node);
    this.open(this.link);
    this.paint();
  }

  /** Away as if the network had gone, for a while, or until this promise is kept; then back. */
  async drop(until = pause(AWAY)) {
    if (this.state === "away") return;
    this.leave("drop");
    this.state = "away";
    this.say("Messages sent in the meantime are kept for this card.");
    this.paint();
    const turn = (this.turn += 1);
    await until;
    if (this.turn === turn) this.join(this.usable(this.at));
  }

  /** What was still to come when the last connection ended is still missed. */
  leave(why) {
    this.link?.end();
    this.link = null;
    this.live = false;
    // Who never had anything misses nothing.
    this.back = { why: this.cursor === null ? "first" : why, upTo: null, missed: this.back?.missed ?? 0, gap: this.back?.gap ?? null };
  }

  usable(number) {
    return this.nodes.node(number)?.phase === "up" ? number : this.nodes.next(number);
  }

  async lost(link, code, wait, stay) {
    this.leave("lost");
    if (stay) {
      this.state = "ended";
      this.say(`The node refused the connection: ${codeWords(code)}.`);
      this.paint();
      return;
    }
    this.nodes.suspect(link.node.number);
    const ceiling = Math.min(5000, 300 * 2 ** this.failures);
    const delay = this.failures === 0 ? 0 : wait + Math.random() * ceiling;
    this.failures += 1;
    this.state = "searching";
    this.say(`Left ${link.node.name}: ${codeWords(code)}.`);
    this.paint();
    const turn = (this.turn += 1);
    await pause(delay);
    // The picture of before would send it back to the node that is gone.
    await this.nodes.look();
    if (this.turn === turn) this.join(this.nodes.next(link.node.number));
  }

  answered({ answer, from, head, cursor }) {
    this.state = "live";
    this.failures = 0;
    if (cursor) this.cursor = cursor;
    this.back ??= { why: "first", missed: 0, gap: null };
    this.back.upTo = head;
    if (this.back.why !== "first") this.say("Catching up…");
    if (answer === "latest" || (answer === "recovered" && !above(head, from))) this.resumed();
    this.paint();
  }

  /** The node is silent, and was asked whether it is there. */
  doubt(yes) {
    if (this.state === (yes ? "live" : "doubt")) this.state = yes ? "doubt" : "live";
    this.paint();
  }

  items(items, cursor) {
    for (const item of items) this.item(item);
    if (cursor) this.cursor = cursor;
    this.paint();
    this.dispatchEvent(new Event("news"));
  }

  item(item) {
    if (item.type === "gap") {
      this.gap(item);
      return;
    }
    // Rule 3 of a well-behaved client: a cut may bring the last write again.
    if (item.type !== "message" || !above(item.position, this.position)) return;
    this.position = item.position;
    if (item.event === "$deleted") this.remove(item.data.position);
    else {
      this.last = typeof item.data === "object" ? item.data : null;
      this.meter.message(this.live ? item.time : null);
      this.show(item, this);
      if (this.back?.upTo) this.back.missed += 1;
    }
    if (this.back?.upTo && !above(this.back.upTo, item.position)) this.resumed();
  }

  /** Removes the entry of a deleted message. */
  remove(position) {
    for (const entry of [...this.list.children]) if (entry.dataset.position === position) entry.remove();
  }

  gap(gap) {
    this.position = gap.to;
    // A message that was deleted on purpose is not missing.
    if (gap.reason !== "deleted") {
      this.put(el("li", { class: "gap", "data-position": gap.to }, gapWords(gap)));
      this.missing(gap);
    }
    if (this.back?.upTo && !above(this.back.upTo, gap.to)) this.resumed();
  }

  /** What cannot be had is said now, and still when the rest has come. */
  missing(gap) {
    this.say(gapWords(gap), "gap");
    if (this.back) this.back.gap = gap;
  }

  /** Everything that was there when it came back has been delivered. */
  resumed() {
    const { why, missed, gap } = this.back;
    this.back = null;
    this.live = true;
    if (why === "first") return;
    this.resumes += 1;
    this.card.dataset.resumes = this.resumes;
    if (gap) this.say(`Back, but ${gap.missed === undefined || gap.missed === null ? "some messages" : count(Number(gap.missed), "message")} could not be delivered. ${count(missed, "later one")} arrived.`, "gap");
    else this.say(missed === 0 ? "Back, and nothing was missed." : `Back, with ${missed === 1 ? "the message" : `all ${count(missed, "message")}`} it missed.`, "resumed");
  }

  /** Adds an entry to the list, which forgets the oldest. A chat grows downwards, all else up. */
  put(entry) {
    const { list } = this;
    const down = list.closest("[role=log]") !== null;
    // What is being sent stays last.
    if (down) list.insertBefore(entry, list.querySelector(".sending"));
    else list.prepend(entry);
    while (list.children.length > SHOWN) (down ? list.firstElementChild : list.lastElementChild).remove();
    list.scrollTop = down ? list.scrollHeight : 0;
  }

  say(words, kind = "") {
    const { notice } = this.parts;
    put(notice, words);
    notice.dataset.kind = kind;
  }

  paint() {
    const name = this.nodes.node(this.at)?.name ?? "";
    const words = {
      joining: `Connecting to ${name}…`,
      live: `Connected to ${name}`,
      doubt: `Waiting for ${name}…`,
      away: "Offline",
      searching: this.at === null ? "Connecting…" : "Looking for another node…",
      ended: "Closed",
    }[this.state];
    this.card.dataset.state = this.state;
    const { parts, meter } = this;
    put(parts.where, words);
    put(parts.requests, meter.requests.toLocaleString("en"));
    put(parts.bytes, bytes(meter.bytes));
    put(parts.delay, meter.last === null ? "–" : delay(meter.last));
    put(parts.whole, this.cursor ?? "none yet");
    parts.drop.disabled = !["live", "joining", "doubt"].includes(this.state);
    // The last node is needed to start the others.
    const last = this.nodes.up().length < 2;
    parts.kill.disabled = this.state !== "live" || last || this.nodes.busy.size > 0;
    this.dispatchEvent(new Event("paint"));
  }
}
