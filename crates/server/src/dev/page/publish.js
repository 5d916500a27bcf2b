// Publishes from the page over HTTP: each draft has a key, and is sent again with it to another node until its outcome is
// known. Sample messages begin with the page, at a gentle rate; `/?quiet` opens it without them.

import { admin } from "/v1/client/admin.js";
import { connect } from "/v1/client/index.js";
import { at, count, pause, put } from "./say.js";
import { key } from "./chat.js";
import { PEOPLE } from "./here.js";
import { SCORE } from "./score.js";

// A forgotten tab does not publish for ever.
const BUSY = 10 * 60 * 1000;
// The first few come faster: an empty card explains nothing.
const FIRST = 3;
// Photos that Delivery misses while it is away: more than a topic keeps, and than a node holds of one in memory.
const PHOTOS = 40;
const PHOTO = 60_000;
// Half the window in which a key is known.
const PATIENCE = 60000;
const TIMEOUT = 6000;

const names = [...PEOPLE, "Omar", "Ines"];

// Takes the items in turn, because a line that comes twice looks like a duplicate delivery. Each tab starts elsewhere.
function cycle(list) {
  let index = Math.floor(Math.random() * list.length);
  return () => list[(index += 1) % list.length];
}

const nextName = cycle(names);
const nextNews = cycle(["liked your photo", "replied to you", "follows you", "mentioned you", "shared your post", "invited you"]);
const nextPlay = cycle(["Corner for United", "Rovers attack", "Shot goes wide", "Great save!", "Throw-in for United", "Free kick for Rovers"]);
const nextSpeaker = cycle(PEOPLE);
const nextLine = cycle([
  "who has the tickets?", "I have all three", "see you at eight", "on my way", "running late, sorry", "my train was in a tunnel",
  "we are at gate B", "saved you a seat", "did you see that?", "what a save!", "😀", "pizza afterwards?", "count me in",
]);

const places = ["harbour", "ring road", "old bridge", "market square", "station", "mill lane"];

// `next` makes the next message of a card; `s` is the last one that it showed when the page began, kept up to date.
// `nameOf` returns the name of the value that a message sets, if any.
const acts = {
  bell: {
    every: 4000,
    next: () => `${nextName()} ${nextNews()}`,
  },
  score: {
    every: 3200,
    next(s) {
      if (!(s.minute < 90 && s.home >= 0)) return Object.assign(s, { home: 0, away: 0, minute: 0, text: "Kick-off" });
      s.minute += 1;
      const goal = Math.random();
      if (goal < 0.12) s.home += 1;
      else if (goal < 0.22) s.away += 1;
      s.text = goal < 0.12 ? "Goal for Rovers!" : goal < 0.22 ? "Goal for United!" : nextPlay();
      return goal < 0.22 ? s : { minute: s.minute, text: s.text };
    },
    nameOf: (data) => (data.home === undefined ? null : SCORE),
  },
  chat: {
    every: 2600,
    next: () => ({ from: nextSpeaker(), text: nextLine() }),
  },
  track: {
    every: 2000,
    next(s) {
      const way = s.way < 100 ? s.way + 4 : 4;
      const text = way === 100 ? "Delivered. Enjoy!" : `Stop ${way / 4}: ${places[(way / 4) % places.length]}`;
      return Object.assign(s, { way, eta: Math.ceil((100 - way) / 4), text });
    },
  },
};

export class Publisher {
  constructor(nodes, stories) {
    Object.assign(this, { nodes, stories, acked: 0, run: 0, on: false });
    this.button = at("busy");
    this.button.addEventListener("click", () => this.toggle());
    at("flood").addEventListener("click", () => this.flood());
    // The samples of two tabs would look like duplicates, so the tab that starts sending stops the others.
    this.tabs = new BroadcastChannel("samples");
    this.tabs.addEventListener("message", () => { if (this.on) this.toggle(); });
  }

  begin() {
    if (!new URLSearchParams(location.search).has("quiet")) this.toggle();
  }

  toggle() {
    this.on = !this.on;
    put(this.button, this.on ? "Stop sending" : "Send sample messages");
    const run = (this.run += 1);
    if (!this.on) return;
    this.tabs.postMessage("sending");
    for (const story of this.stories) void this.keep(run, story, acts[story.key]);
    setTimeout(() => { if (this.run === run) this.toggle(); }, BUSY);
  }

  async keep(run, story, { every, next, nameOf }) {
    // It goes on from what the card shows, once that is known.
    while (story.cursor === null) await pause(100);
    const hasState = nameOf !== undefined && (await this.allowState(story.topic));
    const state = { ...story.value, ...story.last };
    for (let sent = 0; this.run === run; sent += 1) {
      if (!document.hidden) {
        const data = next(state);
        await this.publish(story.topic, data, hasState ? nameOf(data) : null);
      }
      await pause(every * (0.7 + 0.6 * Math.random()) * (sent < FIRST ? 0.25 : 1));
    }
  }

  /** Gives a topic the rule `state`. Returns false if that fails, as it does with the data of an older release. */
  async allowState(topic) {
    const client = connect(this.nodes.list.map(({ base }) => base));
    const isSet = await admin(client).setRule(topic, { state: "shared" }, { mayDrop: false }).then(() => true, () => false);
    void client.close();
    return isSet;
  }

  /** One draft to its end: acked, refused, or unknown after a minute. */
  async publish(topic, data, set) {
    const query = new URLSearchParams(set ? { topic, set } : { topic });
    const text = typeof data === "string";
    const [name, born] = [key(), performance.now()];
    let number = this.nodes.next(null);
    if (number === null) return;
    for (let tries = 0; performance.now() - born < PATIENCE; tries += 1) {
      const age = String(Math.round(performance.now() - born));
      try {
        const answer = await fetch(`${this.nodes.node(number).base}/v1/publish?${query}`, {
          method: "POST",
          body: text ? data : JSON.stringify(data),
          headers: { "Content-Type": text ? "text/plain; charset=utf-8" : "application/json", "Idempotency-Key": name, "Idempotency-Age": age },
          signal: AbortSignal.timeout(TIMEOUT),
        });
        const said = await answer.json();
        if (answer.ok) {
          this.acked += 1;
          put(at("publisher"), `This page has sent ${count(this.acked, "message")}, and the cluster has confirmed each one.`);
          return;
        }
        if (said.advice === "give_up") {
          put(at("publisher"), `A message was refused: ${said.detail}`);
          return;
        }
      } catch {
        // Whether it was saved is unknown; the key keeps it from showing up twice.
      }
      this.nodes.suspect(number);
      number = this.nodes.next(number);
      await pause(Math.min(3000, 200 * 2 ** tries) * (0.5 + Math.random() / 2));
    }
    put(at("publisher"), "No node has confirmed the last message for a minute.");
  }

  /** Keeps Delivery away until more was published than its topic keeps. */
  async flood() {
    const button = at("flood");
    button.disabled = true;
    const track = this.stories.find((story) => story.key === "track");
    const filled = this.fill(track.topic);
    void track.drop(filled.catch(() => {}));
    track.card.scrollIntoView({ block: "nearest" });
    try {
      await filled;
    } catch {
      put(at("publisher"), "No node saved the photos within a minute, so Delivery may have missed none.");
    }
    button.disabled = false;
  }

  /** A batch of large messages, sent again with their keys until all are acked. */
  async fill(topic) {
    const born = performance.now();
    const photo = "0".repeat(PHOTO);
    let left = Array.from({ length: PHOTOS }, (_, n) => ({ topic, data: { text: `Photo ${n + 1} of ${PHOTOS} from the depot`, photo }, key: key() }));
    let number = this.nodes.next(null);
    while (left.length > 0) {
      const age = Math.round(performance.now() - born);
      if (age > PATIENCE) throw new Error(`${left.length} messages are not acked`);
      const acked = await this.batch(number, left.map((draft) => ({ ...draft, key_age_ms: age })));
      left = left.filter((draft) => !acked.has(draft.key));
      if (acked.size > 0) continue;
      number = this.nodes.next(number);
      await pause(300);
    }
  }

  /** The keys of those that were acked. */
  async batch(number, drafts) {
    try {
      const answer = await fetch(`${this.nodes.node(number).base}/v1/publish/batch`, {
        method: "POST",
        body: drafts.map((draft) => JSON.stringify(draft)).join("\n"),
        headers: { "Content-Type": "application/x-ndjson" },
        signal: AbortSignal.timeout(PATIENCE / 2),
      });
      const lines = (await answer.text()).split("\n").filter(Boolean).map((line) => JSON.parse(line));
      return new Set(lines.filter((line) => line.ack).map((line) => drafts[line.index].key));
    } catch {
      return new Set();
    }
  }
}
