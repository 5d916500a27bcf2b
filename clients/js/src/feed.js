// A topic as a list for a screen: its last messages, older ones on request, an unread count, and messages that show
// before they are sent. A message carries the id of its row in the tag `echo`: so it takes the row's place, whether it
// or its ack comes first.

import { newReader } from "./access.js";
import { isBinary, newKey } from "./content.js";
import { above, distance } from "./position.js";

/** @typedef {import("../types/index.js").Position} Position */
/** @typedef {import("../types/index.js").Failure} Failure */
/** @typedef {import("../types/index.js").Draft} Draft */
/** @typedef {import("../types/feed.js").Row} Row */
/** @typedef {import("../types/feed.js").View} View */

/** How long a list that nobody listens to stays subscribed: a change of pages closes and opens it within that. */
export const LINGER = 1000;

/** @param {Row} row The last position that a row of the topic stands for. */
const end = (row) => /** @type {Position} */ (row.type === "gap" ? row.to : row.position);

/** @param {unknown} data */
const typeOf = (data) => (typeof data === "string" ? "text/plain; charset=utf-8" : isBinary(data) ? "application/octet-stream" : "application/json");

/** A copy of bytes in the form that subscribers receive. A `Blob` cannot be read at once, so it stays as it is. @param {any} data */
function asReceived(data) {
  if (ArrayBuffer.isView(data)) return new Uint8Array(data.buffer, data.byteOffset, data.byteLength).slice();
  return isBinary(data) && "byteLength" in data ? new Uint8Array(/** @type {ArrayBuffer} */ (data)).slice() : data;
}

/** A timer that does not keep a Node process alive. @param {() => void} fn @param {number} ms */
export function later(fn, ms) {
  const timer = setTimeout(fn, ms);
  /** @type {any} */ (timer).unref?.();
  return timer;
}

/** Calls `fn` once after several changes: the messages of a frame are handled one by one. @param {() => void} fn */
export function gathered(fn) {
  let [changes, waiting] = [0, false];
  return async () => {
    changes += 1;
    if (waiting) return;
    waiting = true;
    for (let seen = 0; seen !== changes; ) {
      seen = changes;
      for (let turn = 0; turn < 5; turn += 1) await null;
    }
    waiting = false;
    fn();
  };
}

/** @type {typeof import("../types/feed.js").feed} */
export const feed = (client, topic, options) => new Feed(client, topic, options);

class Feed {
  /** What has a place in the topic, in its order. @type {Row[]} */
  #rows = [];
  /** What has none yet. @type {Row[]} */
  #unsent = [];
  /** Whether older messages exist, once a node has said so. @type {boolean | undefined} */
  #more;
  /** The last position received: from there it continues. @type {Position | undefined} */
  #received;
  /** @type {Position | undefined} */
  #head;
  /** The head when the list began. @type {Position | undefined} */
  #firstHead;
  /** @type {View["state"]} */
  #state = "loading";
  /** @type {Failure | undefined} */
  #why;
  #reader;
  /** After a logout the rows are hidden until a node accepts the topic again. */
  #hidden = false;
  /** Counts logouts, so that nothing that one user began is continued for the next. */
  #logouts = 0;
  #ready = false;
  /** @type {Set<{ fn: (view: any) => void }>} */
  #listeners = new Set();
  /** @type {ReturnType<typeof setTimeout> | undefined} */
  #closing;
  /** @type {Promise<void> | undefined} */
  #loading;
  #changed = gathered(() => this.#tell());
  /** @type {View} */
  #view;

  /**
   * @param {import("../types/index.js").Fanfare} client
   * @param {string} topic
   * @param {import("../types/feed.js").FeedOptions} [options]
   */
  constructor(client, topic, { last = 50, most = 1000, initial } = {}) {
    this.client = client;
    this.topic = topic;
    this.last = last;
    this.most = Math.max(most, last);
    this.older = () => (this.#loading ??= this.#load().finally(() => (this.#loading = undefined)));
    this.send = this.send.bind(this);
    this.#reader = newReader(client, topic, {
      open: () => this.#open(),
      ready: (subscription) => this.#accept(subscription),
      failed: (why) => this.#fail(why),
      hide: () => this.#hide(),
      discard: () => this.#discard(),
    });
    if (initial) {
      this.#received = this.#head = this.#firstHead = initial.head;
      this.#prepend(initial);
    }
    this.#view = this.#look();
  }

  get() {
    this.#reader.sync();
    return this.#view;
  }

  /** @param {(view: any) => void} fn */
  subscribe(fn) {
    const listener = { fn };
    clearTimeout(this.#closing);
    // Only the first listener repeats a refused request, since each attempt may fetch a token.
    if (!this.#listeners.size) this.#start();
    this.#listeners.add(listener);
    fn(this.#view);
    return () => {
      if (this.#listeners.delete(listener) && !this.#listeners.size) this.#closing = later(this.#reader.stop, LINGER);
    };
  }

  /** @param {any} data @param {Draft} [options] */
  send(data, { key = newKey(), ...options } = {}) {
    if (data === undefined) return;
    this.#reader.sync();
    const draft = { ...options, tags: { ...options.tags, echo: key } };
    const { event, tags, type: content_type = typeOf(data) } = draft;
    const row = { id: key, type: "message", topic: this.topic, time: new Date().toISOString(), ...(event && { event }), tags, content_type, data: asReceived(data), backlog: false };
    this.#attempt(/** @type {Row} */ ({ ...row, state: "sending" }), key, draft);
  }

  /** Sends a row that shows meanwhile. @param {Row} row @param {string} key @param {Draft} draft */
  async #attempt(row, key, draft) {
    const logouts = this.#logouts;
    const sameUser = () => {
      this.#reader.sync();
      return logouts === this.#logouts;
    };
    const current = () => (sameUser() ? this.#unsent.find((one) => one.id === row.id) : undefined);
    const replace = (/** @type {Row[]} */ ...rows) => {
      const at = this.#unsent.findIndex((one) => one.id === row.id);
      this.#unsent.splice(at < 0 ? this.#unsent.length : at, at < 0 ? 0 : 1, ...rows);
      if (this.#unsent.length > this.most) this.#unsent.shift();
      this.#tell();
    };
    replace(row);
    try {
      const { position } = await this.client.publish(this.topic, row.data, { ...draft, key });
      const sending = current();
      // Without a position it was not saved when it was answered: the message itself will tell.
      if (sending && position) this.#insert(/** @type {Row} */ ({ ...sending, position, state: "sent" }), sending);
    } catch (error) {
      if (!current()) return;
      const why = /** @type {Failure} */ (error);
      const retry = () => {
        if (sameUser()) this.#attempt(row, newKey(), draft);
      };
      replace(/** @type {Row} */ ({ ...row, state: why.outcome === "unknown" ? "unknown" : "failed", why, retry, discard: () => replace() }));
    }
  }

  #start() {
    this.#reader.start();
    if (this.#state !== "refused") return;
    this.#state = "loading";
    this.#why = undefined;
    this.#view = this.#look();
  }

  #open() {
    this.#ready = false;
    return this.client.subscribe(this.topic, (message) => this.#take(message), {
      from: this.#received ?? `last:${this.last}`,
      gap: (gap) => this.#skip(gap),
    });
  }

  /** @param {import("../types/index.js").Subscription} subscription */
  #accept(subscription) {
    this.#ready = true;
    this.#hidden = false;
    if (this.#state === "refused") {
      this.#state = "loading";
      this.#why = undefined;
    }
    // If nothing is left of what came before, no item says how far the list has come.
    this.#received ??= subscription.start;
    this.#firstHead ??= subscription.head;
    this.#raise(subscription.head);
    this.#changed();
  }

  /** @param {Failure} why */
  #fail(why) {
    this.#state = "refused";
    this.#why = why;
    this.#changed();
  }

  #hide() {
    this.#logouts += 1;
    this.#hidden = true;
    this.#ready = false;
    this.#unsent = [];
    if (this.#state === "live") this.#state = "loading";
    this.#view = this.#look();
    this.#changed();
  }

  #discard() {
    this.#rows = [];
    this.#hidden = false;
    this.#more = this.#received = this.#head = this.#firstHead = undefined;
  }

  /** @param {Position} [position] */
  #raise(position) {
    if (position && (!this.#head || above(position, this.#head))) this.#head = position;
  }

  /** @param {import("../types/index.js").Message} message */
  #take(message) {
    const { position, tags } = message;
    this.#received = position;
    const last = this.#rows[this.#spot(position) - 1];
    const acked = last?.state === "sent" && last.position === position;
    const mine = acked ? last : this.#unsent.find((row) => row.id === tags?.echo);
    this.#insert({ ...message, id: mine?.id ?? position, state: "sent" }, mine);
  }

  /** Where a row with this position belongs: after all that are not above it. @param {Position} position */
  #spot(position) {
    let at = this.#rows.length;
    while (at > 0 && above(end(this.#rows[at - 1]), position)) at -= 1;
    return at;
  }

  /** Puts a row where it belongs, in place of the one that stood for it. @param {Row} row @param {Row} [old] */
  #insert(row, old) {
    this.#rows = this.#rows.filter((one) => one !== old);
    this.#unsent = this.#unsent.filter((one) => one !== old);
    this.#rows.splice(this.#spot(end(row)), 0, row);
    this.#raise(end(row));
    this.#changed();
  }

  /** @param {import("../types/index.js").Gap} gap */
  #skip(gap) {
    this.#received = gap.to;
    if (gap.reason === "position_ahead") {
      // The nodes have lost what came after `to`.
      this.#rows = this.#rows.filter((row) => !above(end(row), gap.to));
      this.#head = gap.to;
    }
    this.#insert({ ...gap, id: `${gap.from} to ${gap.to}` });
  }

  async #load() {
    if (!this.get().more) return;
    const logouts = this.#logouts;
    try {
      const page = await this.client.page(this.topic, { last: this.last, before: end(this.#rows[0]) });
      this.#reader.sync();
      if (logouts !== this.#logouts) return;
      this.#prepend(page);
      if (this.#state !== "refused") this.#why = undefined;
    } catch (why) {
      this.#why = /** @type {Failure} */ (why);
    }
    this.#tell();
  }

  /** @param {import("../types/index.js").Page} page */
  #prepend({ items, more }) {
    const rows = items.map((item) => /** @type {Row} */ (item.type === "gap" ? { ...item, id: `${item.from} to ${item.to}` } : { ...item, id: item.position, state: "sent" }));
    const room = Math.max(0, this.most - this.#rows.length);
    this.#more = more || rows.length > room;
    this.#rows.unshift(...rows.slice(Math.max(0, rows.length - room)));
  }

  /** Drops what is too much at the beginning, and gaps there that are older than the list: they only mean that nothing older exists. */
  #trim() {
    const isNews = (/** @type {Row} */ row) => row.type === "message" || (this.#firstHead !== undefined && above(end(row), this.#firstHead));
    const first = this.#rows.findIndex((row, index) => isNews(row) && this.#rows.length - index <= this.most);
    if (first > 0 && this.#rows[0].type === "message") this.#more = true;
    this.#rows.splice(0, first < 0 ? this.#rows.length : first);
  }

  #tell() {
    this.#trim();
    const whole = this.#head?.endsWith("-0") || this.#received === this.#head;
    if (this.#ready && this.#state === "loading" && whole) this.#state = "live";
    this.#view = this.#look();
    for (const { fn } of this.#listeners) {
      try {
        fn(this.#view);
      } catch (error) {
        (globalThis.reportError ?? console.error)(error);
      }
    }
  }

  /** @returns {View} */
  #look() {
    const [placed, head] = this.#hidden ? [[], undefined] : [this.#rows, this.#head];
    const [rows, first] = [[...placed, ...this.#unsent], placed[0]];
    const sent = placed.filter((row) => row.state === "sent");
    const count = (/** @type {Position | undefined} */ seen) => sent.filter((row) => !seen || above(end(row), seen)).length;
    return {
      rows,
      latest: rows.filter(({ state }) => state === "sent" || state === "sending").at(-1)?.data,
      head,
      state: this.#state,
      why: this.#why,
      unread: (seen) => Math.max(0, (seen && head && distance(seen, head)) ?? count(seen)),
      more: this.#rows.length < this.most && first?.type === "message" && (this.#more ?? (sent.length >= this.last && !end(first).endsWith("-1"))),
      older: this.older,
      send: this.send,
    };
  }
}
