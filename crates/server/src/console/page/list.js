// Lists that are loaded one page at a time, so that their size does not matter.

import { button, h } from "./dom.js";
import { panel } from "./tasks.js";

export const PAGE_SIZE = 25;

/** Buttons that move through pages, each of which starts after a key that the previous page provides. */
export class Pager {
  /** The keys of the pages after the first, up to the current one. @type {string[]} */
  #keys = [];
  #next = "";

  /** @param {[string, string]} labels @param {() => void} onChange */
  constructor([back, forward], onChange) {
    /** @param {string[]} keys */
    const go = (keys) => {
      this.#keys = keys;
      this.#next = "";
      this.element.closest("section")?.firstElementChild?.scrollIntoView({ block: "nearest" });
      onChange();
    };
    this.back = button(back, () => go(this.#keys.slice(0, -1)));
    this.forward = button(forward, () => this.#next && go([...this.#keys, this.#next]));
    this.label = h("span", { class: "hint" });
    this.element = h("div", { class: "row spread", hidden: "" }, this.back, this.label, this.forward);
  }

  /** The key of the current page, or undefined on the first. */
  get key() {
    return this.#keys.at(-1);
  }

  reset() {
    this.#keys = [];
    this.#next = "";
  }

  /** Records that the current page has loaded. @param {string | false | undefined} next the next page's key, if any */
  loaded(next) {
    this.#next = next || "";
    this.back.disabled = !this.key;
    this.forward.disabled = !next;
    this.label.textContent = `Page ${this.#keys.length + 1}`;
    this.element.hidden = !this.key && !next;
  }
}

/**
 * @param {AbortSignal} parent
 * @param {(after: string | undefined, signal: AbortSignal) => Promise<{content: Child[], next?: string | false}>} load
 * @param {boolean} [periodic]
 */
export function pagedList(parent, load, periodic = false) {
  const pager = new Pager(["Previous", "Next"], () => reload());
  const { element, reload } = panel(parent, async (signal) => {
    const { content, next } = await load(pager.key, signal);
    pager.loaded(next);
    return content;
  }, periodic);
  element.append(pager.element);
  function reset() {
    pager.reset();
    reload();
  }
  return { element, reload, reset };
}
