// What an operator does and sees, and the settings of edge nodes that reach a limit quickly.

import { metrics, until } from "./harness.js";

export const ONE_SESSION = { FANFARE_EDGE__MAX_SESSIONS: "1" };
/** Loopback addresses are exempt from the limits until some proxy is listed. */
const PER_ADDRESS = { FANFARE_EDGE__TRUSTED_PROXIES: "192.0.2.0/24" };
export const ONE_SESSION_PER_ADDRESS = { ...PER_ADDRESS, FANFARE_EDGE__PER_IP__SESSIONS: "1" };
export const ONE_REQUEST_PER_SECOND = { ...PER_ADDRESS, FANFARE_EDGE__PER_IP__REQUESTS: "1" };
export const SHORT_WRITE_TIMEOUT = { FANFARE_EDGE__WRITE_TIMEOUT: "1s" };

export const createTopic = (node, topic, rules) => node.call("topics", { topic }, { method: "PUT", body: JSON.stringify(rules) });

export const disconnect = (node, target) => node.call("disconnect", {}, { method: "POST", body: JSON.stringify(target) });

export const findSession = (node, query) => until("the session", async () => (await node.call("sessions", query))[0].sessions[0]);

/** Waits until the subject's trace has an event of this kind, and returns it. */
export const traced = (node, subject, kind) =>
  until(`${kind} in the trace`, async () => (await node.call("trace", { subject }))[0].events.find((event) => event.kind === kind));

/** Returns the sum of the samples of a metric whose labels contain `label`. */
export async function metric(node, name, label = "") {
  const samples = (await metrics(node)).split("\n").filter((line) => line.split(/[{ ]/)[0] === name && line.includes(label));
  return samples.reduce((sum, line) => sum + Number(line.split(" ").at(-1)), 0);
}

export const refusals = (node, code) => metric(node, "fanfare_refusals_total", `"${code}"`);

/** Publishes large payloads until `node` has ended a session that does not read. */
export const flood = (node, publish) =>
  until("a slow consumer", async () => {
    await publish("x".repeat(60_000));
    return refusals(node, "slow_consumer");
  });
