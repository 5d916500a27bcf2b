// The webhooks of the cluster, with their backlogs and errors.

import { request } from "./api.js";
import { badge, card, code, empty, facts, h, heading, hint, notice, prose, row } from "./dom.js";
import { age, count, plural } from "./format.js";
import { topicLink } from "./routes.js";
import { panel } from "./tasks.js";

/** The states, in the order in which hooks are listed. @type {Record<Hook["state"], Tone>} */
const TONES = { failing: "bad", paused: "warn", ok: "good" };

/** @param {string} label @param {string[]} patterns */
const patternRow = (label, patterns) => patterns.length > 0 && row(hint(label), ...patterns.map(topicLink));

/** @param {string} label @param {number | null} time @param {string | null} subject */
const stampRow = (label, time, subject) =>
  time !== null && hint(`${label} at ${new Date(time).toISOString()} by ${subject || "a caller without a credential"}.`);

/** @param {Hook} hook */
function hookCard(hook) {
  return card(hook.name,
    facts("figures", [
      ["State", badge(TONES[hook.state], hook.state)],
      ["Lag", count(hook.lag)],
      ["Oldest", hook.lag > 0 ? age(hook.oldest_ms) : "–"],
      ["Missed", count(hook.missed)],
    ]),
    hook.last_error && notice(TONES[hook.state], "Last error", h("p", {}, code(hook.last_error))),
    ...(hook.blocked ?? []).map(({ topic, position, failing_ms, error }) =>
      row(hint("Blocked at"), topicLink(topic), code(position), hint(`for ${age(failing_ms)}: ${error}`))),
    hook.state === "paused" && hint(...prose(`Nothing is sent until you run \`fanfare hook resume ${hook.name}\`.`)),
    hook.url ? row(hint("URL"), code(hook.url)) : hint("Its URL is in the configuration of the Pusher app."),
    stampRow("Created", hook.made_ms, hook.made_by),
    stampRow("URL or secret changed", hook.changed_ms, hook.changed_by),
    patternRow("Topics", hook.topics),
    patternRow("Ends", hook.ends ?? []),
    patternRow("Presence", hook.presence));
}

/** @type {View} */
export function hooksPage(_query, signal) {
  const content = panel(signal, async (signal) => {
    const { hooks, missing_shards: missing } = await request("v1/hooks", {}, { signal });
    return [
      missing.length > 0 && notice("warn", `${plural(missing.length, "shard")} did not respond`, h("p", {}, "Lags and errors are incomplete.")),
      hooks.length === 0 && empty(...prose("There are no hooks. Create one with `fanfare hook create`.")),
      ...Object.keys(TONES).flatMap((state) => hooks.filter((hook) => hook.state === state)).map(hookCard),
    ];
  });
  const subtitle = "The lag counts messages without a 2xx response. Missed messages were no longer retained, and were reported as gaps.";
  return [heading("Hooks", subtitle), content.element];
}
