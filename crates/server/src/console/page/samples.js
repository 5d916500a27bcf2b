// Turns the counters of the nodes into totals, rates and percentiles for the whole cluster.

/** @typedef {{time: number} & Record<string, number | null>} Sample */

/** @param {NodeRow[]} nodes @param {string} metric */
export const total = (nodes, metric) => nodes.reduce((sum, node) => sum + (node.metrics[metric] ?? 0), 0);

/** Returns the history in files and in write buffers. @param {NodeRow[]} nodes */
export const historyBytes = (nodes) => total(nodes, "history_disk_bytes") + total(nodes, "history_buffer_bytes");

/**
 * Returns the increase of each metric per second. A node counts only if it reported both times and did not restart.
 * @param {NodeRow[]} previous @param {NodeRow[]} nodes
 */
function rates(previous, nodes) {
  /** @type {Record<string, number>} */
  const sums = {};
  for (const node of nodes) {
    const before = previous.find(({ name, at_ms }) => name === node.name && at_ms !== null);
    const seconds = ((node.at_ms ?? 0) - (before?.at_ms ?? 0)) / 1000;
    if (!before || seconds <= 0) continue;
    for (const [name, value] of Object.entries(node.metrics)) {
      sums[name] = (sums[name] ?? 0) + Math.max(0, value - (before.metrics[name] ?? value)) / seconds;
    }
  }
  return sums;
}

/**
 * Estimates the 99th percentile in milliseconds, from buckets that are named after their upper bound in microseconds.
 * @param {Record<string, number>} values @param {string} prefix
 */
function p99(values, prefix) {
  const buckets = Object.entries(values)
    .filter(([name]) => name.startsWith(prefix))
    .map(([name, size]) => ({ upper: Number(name.slice(prefix.length)) / 1000 || Infinity, size }))
    .sort((a, b) => a.upper - b.upper);
  let rank = 0.99 * buckets.reduce((sum, { size }) => sum + size, 0);
  let lower = 0;
  for (const { upper, size } of buckets) {
    if (size > 0 && rank <= size) return upper === Infinity ? lower : lower + ((upper - lower) * rank) / size;
    rank -= size;
    lower = upper;
  }
  return null;
}

/** @param {number} time in seconds @param {NodeRow[]} previous @param {NodeRow[]} nodes @returns {Sample} */
export function toSample(time, previous, nodes) {
  const perSecond = rates(previous, nodes);
  return {
    time,
    connections: total(nodes, "connections"),
    sessions: total(nodes, "sessions"),
    published: perSecond.published ?? null,
    delivered: perSecond.delivered ?? null,
    ack: p99(perSecond, "edge_ack_us_"),
    delivery: p99(perSecond, "delivery_us_"),
    history: historyBytes(nodes),
    log: total(nodes, "log_bytes"),
  };
}
