// How values are put into words and elements, and how positions compare. No state.

export const at = (id) => document.getElementById(id);

/** An element with attributes and children; text stays text. */
export function el(name, attributes = {}, ...children) {
  const made = name.startsWith("svg:")
    ? document.createElementNS("http://www.w3.org/2000/svg", name.slice(4))
    : document.createElement(name);
  for (const [key, value] of Object.entries(attributes)) {
    if (value !== undefined && value !== null) made.setAttribute(key, value);
  }
  made.append(...children);
  return made;
}

/** Sets text only if it is another: nothing is announced twice. */
export function put(element, text) {
  if (element.textContent !== text) element.textContent = text;
}

const halves = (position) => position.split("-").map(BigInt);

/** True if position `a` is after `b`, as numbers; everything is after null. */
export function above(a, b) {
  if (b === null) return true;
  const [[epochA, offsetA], [epochB, offsetB]] = [halves(a), halves(b)];
  return epochA === epochB ? offsetA > offsetB : epochA > epochB;
}

export const count = (n, one, many = `${one}s`) => `${n.toLocaleString("en")} ${n === 1 ? one : many}`;

export function bytes(n) {
  if (n < 1000) return `${Math.round(n)} B`;
  return n < 1e6 ? `${(n / 1000).toFixed(1)} kB` : `${(n / 1e6).toFixed(1)} MB`;
}

export function delay(ms) {
  if (ms < 1) return "< 1 ms";
  return ms < 1000 ? `${Math.round(ms)} ms` : `${(ms / 1000).toFixed(1)} s`;
}

/** A gap in words: how many are missing, and why. */
export function gapWords({ reason, missed }) {
  const what = missed === null || missed === undefined ? "Some messages are" : count(Number(missed), "message is", "messages are");
  const why = {
    trimmed: "the topic no longer keeps them",
    epoch_changed: "the topic was recreated",
    conflated: "this topic skips to the newest for slow readers",
    position_ahead: "the cluster has lost them",
    data_loss: "the cluster has lost them",
  }[reason] ?? reason;
  return `${what} missing: ${why}.`;
}

/** Why a node could not serve, in words. */
export function codeWords(code) {
  return {
    cut: "the connection broke",
    silent: "it does not respond",
    not_ready: "it cannot reach enough other nodes",
    no_quorum: "most nodes are stopped",
    draining: "it is shutting down",
    overloaded: "it is overloaded",
    rate_limited: "too many requests",
    internal: "it failed",
  }[code] ?? code.replaceAll("_", " ");
}

export const pause = (ms, signal) =>
  new Promise((done) => {
    const timer = setTimeout(done, ms);
    signal?.addEventListener("abort", () => { clearTimeout(timer); done(); }, { once: true });
  });
