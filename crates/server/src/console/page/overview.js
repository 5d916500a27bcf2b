// The overview page: health with its reasons, live charts, and the nodes.

import { chart } from "./chart.js";
import { badge, card, code, h, heading, notice, prose, table, update } from "./dom.js";
import { age, bytes, count, latency, plural, short } from "./format.js";
import { monitor } from "./monitor.js";
import { historyBytes, total } from "./samples.js";

const TRANSPORT_PREFIX = "transport_sessions_";
const WHOLE_STEPS = Array.from({ length: 9 }, (_, power) => [1, 2, 5].map((step) => step * 10 ** power)).flat();
const BYTE_STEPS = Array.from({ length: 50 }, (_, power) => 2 ** power);

/** @type {import("./chart.js").ChartSpec[]} */
const CHARTS = [
  { title: "Connections", series: { connections: "Open", sessions: "Sessions" }, format: count, steps: WHOLE_STEPS },
  { title: "Messages per second", series: { delivered: "Delivered", published: "Published" }, format: short },
  { title: "Latency, 99th percentile", series: { ack: "Publish", delivery: "Delivery" }, format: latency },
  { title: "Disk", series: { history: "History", log: "Log" }, format: bytes, steps: BYTE_STEPS },
];

/** @param {Overview} overview */
function health({ problems, node }) {
  if (monitor.error) {
    const advice = "The list of nodes is out of date. This page keeps trying, and every other node has the same console.";
    return [notice("bad", `No connection to ${node}`, h("p", {}, `${monitor.error.message} ${advice}`))];
  }
  if (problems.length > 0) {
    return problems.map(({ outage, title, detail }) => notice(outage ? "bad" : "warn", title, h("p", {}, ...prose(detail))));
  }
  return [notice("good", "The cluster is healthy", h("p", {}, "Every node is ready, and every shard has a leader."))];
}

/** @param {Overview} overview */
function describe({ nodes, shards, node, open, snapshot_age_ms }) {
  const size = `${plural(nodes.length, "node")}, ${plural(shards, "shard")} and ${plural(total(nodes, "topics_led"), "topic")}`;
  const snapshot = typeof snapshot_age_ms === "number" ? ` The last snapshot started ${age(snapshot_age_ms)} ago.` : "";
  return `${size}, as seen from ${node}.${snapshot}${open ? " Authentication is off." : ""}`;
}

/** Lists the transports that have sessions, with their numbers. @param {NodeRow} node */
const transports = ({ metrics }) => Object.entries(metrics)
  .filter(([name, sessions]) => name.startsWith(TRANSPORT_PREFIX) && sessions > 0)
  .map(([name, sessions]) => `${count(sessions)}\u00a0${name.slice(TRANSPORT_PREFIX.length)}`)
  .join(", ");

/** Lists the round trips to the other storage nodes. @param {NodeRow} node */
const roundTrips = ({ round_trips_us }) => Object.entries(round_trips_us)
  .map(([name, micros]) => `${name}\u00a0${(micros / 1000).toFixed(1)}\u00a0ms`)
  .join(", ");

/** @param {NodeRow[]} nodes */
const linkTable = (nodes) => table(nodes.filter(({ role }) => role === "storage"), {
  "Storage node": ({ name }) => h("strong", {}, name),
  "Round trips": roundTrips,
  "Should not lead, because": ({ should_not_lead }) => should_not_lead,
});

/** @param {NodeRow[]} nodes */
const nodeTable = (nodes) => table(nodes, {
  Node: ({ name }) => h("strong", {}, name),
  State: ({ state }) => badge(state === "ready" ? "good" : state === "down" ? "bad" : "warn", state),
  Role: ({ role, votes_only }) => (votes_only ? "only\u00a0votes" : role),
  ...(nodes.some(({ zone }) => zone) && { Zone: (/** @type {NodeRow} */ { zone }) => zone }),
  "Client address": ({ address }) => code(address),
  Sessions: ({ at_ms, metrics }) => at_ms !== null && count(metrics.sessions),
  Transports: transports,
  "Shards led": ({ at_ms, role, metrics }) => at_ms !== null && role === "storage" && count(metrics.shards_led),
  "History on disk": (node) =>
    node.metrics.history_disk_budget_bytes > 0 &&
    `${bytes(historyBytes([node]))} of ${bytes(node.metrics.history_disk_budget_bytes)}`,
  Version: ({ version }) => version,
});

/** Names the zones whose loss would stop shards or the metadata. @param {Overview} overview */
const zoneWarnings = ({ zones, shards }) => zones.flatMap(({ name, majority_of_shards, majority_of_metadata }) => {
  const groups = [
    majority_of_shards > 0 && `${count(majority_of_shards)} of ${plural(shards, "shard")}`,
    majority_of_metadata && "the metadata",
  ].filter(Boolean);
  if (groups.length === 0) return [];
  const advice = zones.length < 3
    ? "To survive the loss of a zone, run storage nodes in three zones."
    : "Replicas move to the other zones while those have running nodes with room.";
  return [notice("warn", `Losing zone ${name} would stop ${groups.join(" and ")}`, h("p", {}, advice))];
});

/** @type {View} */
export function overviewPage(_query, signal) {
  const status = h("section", { class: "stack", "aria-label": "Health" });
  const [subtitle, nodes, links] = [h("span"), h("div"), h("div")];
  const charts = CHARTS.map((spec) => chart(spec, signal));
  function draw() {
    if (!monitor.overview) return;
    update(subtitle, describe(monitor.overview));
    update(status, ...health(monitor.overview), ...zoneWarnings(monitor.overview));
    update(nodes, nodeTable(monitor.overview.nodes));
    update(links, linkTable(monitor.overview.nodes));
    for (const each of charts) each.draw(monitor.samples);
  }
  monitor.addEventListener("change", draw, { signal });
  draw();
  return [
    heading("Overview", subtitle),
    status,
    h("div", { class: "charts" }, ...charts.map(({ element }) => element)),
    card("Nodes", nodes),
    card("Links and leadership", links),
  ];
}
