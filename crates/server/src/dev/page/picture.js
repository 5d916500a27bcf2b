// The cluster as a picture: its nodes with their buttons, and a line from each card to the node that serves it.
// What else can be seen of nodes and done to them is folded away below the cards.

import { at, count, el, put } from "./say.js";

// An election is over by then, unless the machine is too slow for one.
const ELECTION = 10_000;

const phases = {
  up: "running", starting: "starting…", paused: "frozen", stopping: "stopping…", down: "stopped",
};
// What each button says, what it does, and of which nodes.
const deeds = {
  kill: ["Kill", "Stops the node immediately, like a power failure", ["up", "paused"]],
  start: ["Start", "Recovers the node from its disk and lets it catch up", ["down"]],
  stop: ["Shut down", "Moves its clients to other nodes, then stops it", ["up"]],
  pause: ["Freeze", "The node stops responding, but its connections stay open", ["up"]],
  resume: ["Unfreeze", "The node responds again", ["paused"]],
};

export class Picture {
  constructor(nodes, stories) {
    Object.assign(this, { nodes, stories, rows: new Map(), frame: null, led: performance.now() });
    this.svg = at("picture");
    this.ends = at("ends");
    nodes.addEventListener("change", () => this.refresh());
    for (const story of stories) {
      story.addEventListener("paint", () => this.soon());
      story.addEventListener("news", () => this.blink(story));
    }
    new ResizeObserver(() => this.soon()).observe(this.svg.parentElement);
  }

  /** Draws with the next frame, once. */
  soon() {
    this.frame ??= requestAnimationFrame(() => {
      this.frame = null;
      this.draw();
    });
  }

  refresh() {
    const { picture, reachable, list } = this.nodes;
    at("alone").hidden = reachable;
    if (!reachable) put(at("alone"), "No node responds. Is “fanfare dev” still running? The page reconnects when it is back.");
    if (!picture) return;
    const up = this.nodes.up().length;
    const led = picture.shards.filter((shard) => shard.leader !== null).length;
    const majority = 2 * up > list.length;
    put(at("summary"), `${up} of ${count(list.length, "node")} running, ${led} of ${count(picture.shards.length, "shard")} led.`);
    at("minority").hidden = majority || !reachable;
    if (led > 0 || !majority) this.led = performance.now();
    at("leaderless").hidden = !reachable || performance.now() - this.led < ELECTION;
    const home = list.find((node) => node.base === location.origin);
    const [other] = this.nodes.up();
    at("moved").hidden = !reachable || !home || !other || home.phase === "up";
    if (other) at("moved-to").href = other.base + location.pathname + location.search;
    for (const node of list) this.row(node, up);
    this.soon();
  }

  row(node, up) {
    if (!this.rows.has(node.number)) this.rows.set(node.number, this.build(node));
    const { box, more } = this.rows.get(node.number);
    const busy = this.nodes.busy.get(node.number);
    const phase = busy === "start" ? "starting" : node.phase;
    box.dataset.phase = node.phase;
    put(box.querySelector(".phase"), phases[phase]);
    const leads = this.nodes.picture.shards.filter((shard) => shard.leader === node.number).length;
    put(more.querySelector(".leads"), node.phase === "up" ? `leads ${count(leads, "shard")}` : phases[phase]);
    for (const button of [...box.querySelectorAll("button"), ...more.querySelectorAll("button")]) {
      const [, title, fits] = deeds[button.dataset.act];
      const last = node.phase === "up" && up < 2;
      // A button that is gone takes the focus with it: it goes to the one that came.
      const had = document.activeElement === button;
      // A node that is on its way keeps the button it will have, so that nothing moves.
      const settled = phases[node.phase].endsWith("…") ? { stopping: "down", starting: "up" }[node.phase] : node.phase;
      button.hidden = !fits.includes(settled);
      button.disabled = busy !== undefined || settled !== node.phase || last;
      button.title = last ? "This is the last running node: it is needed to start the others" : title;
      if (had && button.hidden) button.parentElement.querySelector("button:not([hidden])")?.focus();
    }
  }

  build(node) {
    const buttons = (...acts) => acts.map((act) => {
      const button = el("button", { type: "button", "data-act": act, id: `${act}-${node.name}` }, deeds[act][0], el("span", { class: "hidden" }, ` ${node.name}`));
      button.addEventListener("click", () => void this.nodes.act(node.number, act));
      return button;
    });
    const box = el("li", {}, el("p", {}, el("b", {}, node.name), " ", el("span", { class: "phase" })), el("div", {}, ...buttons("kill", "start")));
    const more = el("li", {}, el("p", {}, el("b", {}, node.name), ` ${node.edge}, `, el("span", { class: "leads" })), el("div", { class: "row" }, ...buttons("stop", "pause", "resume")));
    at("nodes").append(box);
    at("deeds").append(more);
    return { box, more };
  }

  /** From the middle of each card, or of its name where the cards are not in one row, to its node. */
  draw() {
    const frame = this.svg.getBoundingClientRect();
    if (frame.width === 0 || this.rows.size === 0) return;
    const named = this.ends.offsetParent !== null;
    const lines = this.stories.map((story, index) => {
      const end = (named ? this.ends.children[index] : story.card).getBoundingClientRect();
      const from = end.left + end.width / 2 - frame.left;
      const box = this.rows.get(story.at)?.box.getBoundingClientRect();
      if (!box) return "";
      const to = box.left - frame.left + box.width * (0.2 + 0.2 * index);
      const { height } = frame;
      const d = `M${from} ${height}C${from} ${height / 2} ${to} ${height / 2} ${to} 0`;
      return el("svg:path", { class: `line ${story.key}`, "data-state": story.state, d });
    });
    this.svg.setAttribute("viewBox", `0 0 ${frame.width} ${frame.height}`);
    this.svg.replaceChildren(...lines);
  }

  blink(story) {
    const line = this.svg.querySelector(`.line.${story.key}`);
    if (!line || matchMedia("(prefers-reduced-motion: reduce)").matches) return;
    line.animate([{ strokeWidth: "5px", opacity: 1 }, {}], { duration: 500, easing: "ease-out" });
  }
}
