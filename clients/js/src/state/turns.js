// Starts the writes of each name in the order of their calls. An *exclusive* write, which is an `update`, runs alone, because it reads
// first and may be repeated. The others overlap, since the client keeps the order of what it has been given. Of `set`, `update`, `set`
// and `set`, the first starts at once, and the last two start together when the update has finished.

import { failure } from "../failure.js";

/** @typedef {{ running: number, exclusive?: boolean, waiting: { exclusive: boolean, start(): void }[] }} Lane */

/** How many writes of one name may wait. A program that awaits its writes never has that many. */
const MAX_WAITING = 10e3;

export class Turns {
  /** The names that have a running write. @type {Map<string, Lane>} */
  #lanes = new Map();

  /** Returns whether even a write that is not exclusive would wait. @param {string} name */
  isBlocked(name) {
    const lane = this.#lanes.get(name);
    return Boolean(lane?.exclusive || lane?.waiting.length);
  }

  /**
   * Runs a write in its turn, and starts it synchronously if that is now.
   * @template T @param {string} name @param {boolean} exclusive @param {() => Promise<T>} write @returns {Promise<T>}
   */
  take(name, exclusive, write) {
    const lane = this.#lanes.get(name) ?? { running: 0, waiting: [] };
    if (lane.waiting.length >= MAX_WAITING) throw failure({ code: "too_many", detail: "too many writes of this name are waiting: await them" }, "not_placed");
    this.#lanes.set(name, lane);
    const finish = () => {
      lane.running--;
      this.#advance(name, lane);
    };
    return new Promise((resolve) => {
      lane.waiting.push({ exclusive, start: () => resolve(write().finally(finish)) });
      this.#advance(name, lane);
    });
  }

  /** @param {string} name @param {Lane} lane */
  #advance(name, lane) {
    for (let next; (next = lane.waiting[0]) && !(lane.running && (lane.exclusive || next.exclusive)); ) {
      lane.waiting.shift();
      lane.running++;
      lane.exclusive = next.exclusive;
      next.start();
    }
    if (!lane.running) this.#lanes.delete(name);
  }
}
