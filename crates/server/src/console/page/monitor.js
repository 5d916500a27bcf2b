// Follows the cluster's health and metrics on every page, so that the charts continue while they are not shown.

import { request } from "./api.js";
import { toSample } from "./samples.js";
import { pause, restartable } from "./tasks.js";

const INTERVAL_MS = 2000;
const WINDOW_SECONDS = 15 * 60;
const STORAGE_KEY = "fanfare.samples";

/**
 * Returns the samples of the last visit, followed by an empty one, so that no line bridges the time in between.
 * @param {string} cluster a forwarded port may lead to another cluster than it did then
 * @returns {import("./samples.js").Sample[]}
 */
function savedSamples(cluster) {
  const saved = JSON.parse(localStorage.getItem(STORAGE_KEY) ?? "null");
  return saved?.cluster === cluster ? [...saved.samples, { time: saved.samples.at(-1).time + 0.001 }] : [];
}

/** Dispatches `change` after each request. */
class Monitor extends EventTarget {
  /** The last response. @type {Overview | undefined} */
  overview;
  /** Set while requests fail. @type {Error | undefined} */
  error;
  /** @type {import("./samples.js").Sample[]} */
  samples = [];
  #restart = restartable();

  async start() {
    const signal = this.#restart();
    while (!signal.aborted) {
      const previous = this.overview?.nodes ?? [];
      try {
        const overview = await request("overview", {}, { signal });
        if (!this.overview) this.samples = savedSamples(overview.cluster);
        this.overview = overview;
        this.error = undefined;
        this.#record(toSample(Date.now() / 1000, previous, this.overview.nodes));
      } catch (error) {
        if (signal.aborted) return;
        this.error = /** @type {Error} */ (error);
        this.#record({ time: Date.now() / 1000 });
      }
      this.dispatchEvent(new Event("change"));
      await pause(INTERVAL_MS);
    }
  }

  stop() {
    this.#restart();
  }

  /** Keeps the samples for the next visit, because the nodes keep no history of their metrics. */
  save() {
    if (!this.overview || this.samples.length === 0) return;
    localStorage.setItem(STORAGE_KEY, JSON.stringify({ cluster: this.overview.cluster, samples: this.samples }));
  }

  forget() {
    this.stop();
    this.samples = [];
    localStorage.removeItem(STORAGE_KEY);
  }

  /** @param {import("./samples.js").Sample} sample */
  #record(sample) {
    // A chart needs increasing times, even if the clock was set back.
    this.samples = this.samples.filter(({ time }) => time > sample.time - WINDOW_SECONDS && time < sample.time);
    this.samples.push(sample);
  }

  /** @returns {[Tone, string]} */
  get health() {
    if (this.error || !this.overview) return ["bad", "No connection"];
    const { problems } = this.overview;
    if (problems.some(({ outage }) => outage)) return ["bad", "Unavailable"];
    return problems.length > 0 ? ["warn", "Degraded"] : ["good", "Healthy"];
  }
}

export const monitor = new Monitor();
