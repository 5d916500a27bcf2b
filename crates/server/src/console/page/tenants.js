// The largest and the busiest tenants of a pattern, and the quotas and revoked tenants of the cluster.

import { request } from "./api.js";
import { badge, button, card, code, empty, field, form, h, heading, hint, input, loading, notice, prose, row, submit, table, update } from "./dom.js";
import { bytes, count, plural, short } from "./format.js";
import { PAGE_SIZE, pagedList } from "./list.js";
import { href } from "./routes.js";
import { pause, repeat } from "./tasks.js";
import { messageRates } from "./tenant-rates.js";
import { confirmTenantRevocation, revokedTenantsCard } from "./tenant-revocations.js";

/** @typedef {import("./tenant-rates.js").Sample} Sample */

const LARGEST = 50;
const BUSIEST = 5;
/** One measurement ends after this many tenants, or after this time. */
const MAX_TENANTS = 100_000;
const MAX_MEASURE_MS = 10_000;
/** The time from the first measurement to the second, which gives the first rates. */
const FIRST_PAUSE_MS = 2000;
const LIMITS = /** @type {const} */ (["bytes", "topics", "rate"]);

/** @param {string} pattern @param {AbortSignal} signal */
async function measure(pattern, signal) {
  /** @type {Sample[]} */
  const samples = [];
  const startMs = performance.now();
  let [more, partial] = [true, false];
  while (more && samples.length < MAX_TENANTS && performance.now() - startMs < MAX_MEASURE_MS) {
    const page = await request("v1/usage", { pattern, after: samples.at(-1)?.tenant, limit: 1000 }, { signal });
    const atMs = performance.now();
    samples.push(...page.usage.map((usage) => ({ ...usage, atMs })));
    more = page.more;
    partial ||= Boolean(page.partial);
  }
  return { samples, more, partial, complete: !more && !partial, atMs: startMs, tookMs: performance.now() - startMs };
}

/** @param {string} pattern @param {string} label */
const usageLink = (pattern, label) => h("a", { href: href("tenants", { pattern }) }, code(label));

/** @param {string} prefix @param {string} label */
const topicsLink = (prefix, label) => h("a", { href: href("topics", { prefix }) }, label);

/** @param {import("fanfare-client/admin").Limits} limits */
function limitBadges(limits) {
  const badges = LIMITS.flatMap((name) => {
    const limit = limits[name];
    const format = name === "bytes" ? bytes : count;
    return limit === undefined ? [] : badge("plain", `${name}: ${limit === "off" ? limit : format(limit)}`);
  });
  return badges.length > 0 ? row(...badges) : "No limits";
}

/** @param {TenantUsage} usage */
function isFull(usage) {
  return usage.bytes >= (usage.quota?.bytes ?? Infinity) || usage.topics >= (usage.quota?.topics ?? Infinity);
}

/** @param {Sample[]} samples @param {Map<string, number> | null} rates */
const usageTable = (samples, rates) => table(samples, {
  Tenant: (usage) => row(usageLink(`${usage.tenant}.*.>`, usage.tenant), usage.partial && badge("warn", "partial"), isFull(usage) && badge("bad", "full")),
  Size: (usage) => bytes(usage.bytes),
  Topics: ({ tenant, topics }) => topicsLink(`${tenant}.`, plural(topics, "topic")),
  "Messages/s": ({ tenant }) => rates?.has(tenant) && short(rates.get(tenant) ?? 0),
  Quota: ({ quota }) => quota && limitBadges(quota),
});

/** @param {Sample[]} samples @param {Map<string, number> | null} rates */
function busiest(samples, rates) {
  if (!rates) return empty("Measuring…");
  /** @param {Sample} sample */
  const rate = ({ tenant }) => rates.get(tenant) ?? 0;
  const busy = samples.filter((sample) => rate(sample) > 0).sort((a, b) => rate(b) - rate(a));
  return busy.length > 0 ? usageTable(busy.slice(0, BUSIEST), rates) : empty("No new messages were counted since the last measurement.");
}

/** @param {string} pattern @param {Awaited<ReturnType<typeof measure>>} measured @param {Map<string, number> | null} rates */
function usageCards(pattern, { samples, more, partial }, rates) {
  const largest = samples.toSorted((a, b) => b.bytes - a.bytes).slice(0, LARGEST);
  const command = `\`fanfare usage '${pattern}'\` lists them all`;
  const notices = [
    partial && notice("warn", "The figures are incomplete", h("p", {}, "A shard did not respond, or a tenant took more than 5 s to measure.")),
    more && notice("warn", `Only the first ${plural(samples.length, "tenant")} by name were measured`, h("p", {}, ...prose(command))),
  ];
  if (samples.length === 0) {
    const [prefix] = pattern.split(/[*>]/);
    return [...notices, empty("No durable topic was found under ", code(pattern), ". ", topicsLink(prefix, "Show the topics that begin like it"), ".")];
  }
  return [
    ...notices,
    card("Busiest", hint("By the messages that their durable topics have received since the last measurement."), busiest(samples, rates)),
    card("Largest", samples.length > LARGEST && hint(`${LARGEST} of ${plural(samples.length, "tenant")}.`), usageTable(largest, rates)),
  ];
}

/** @param {string} pattern @param {AbortSignal} signal */
function usagePanel(pattern, signal) {
  const [errors, content] = [h("div"), h("div", { class: "stack" }, loading())];
  /** @type {Awaited<ReturnType<typeof measure>> | undefined} */
  let before;
  repeat(errors, signal, async () => {
    const measured = await measure(pattern, signal);
    const rates = before ? messageRates(before, measured.samples) : null;
    update(content, ...usageCards(pattern, measured, rates));
    before = measured;
    // An open tab keeps the cluster measuring for at most a tenth of the time.
    if (rates) await pause(Math.max(3000, 9 * measured.tookMs));
    return true;
  }, FIRST_PAUSE_MS);
  return h("div", { class: "stack" }, errors, content);
}

/** @param {AbortSignal} signal */
function quotasCard(signal) {
  const list = pagedList(signal, async (after, signal) => {
    const { quotas } = await request("v1/quotas", {}, { signal });
    const start = Number(after ?? 0);
    const rows = table(quotas.slice(start, start + PAGE_SIZE), { Pattern: ({ pattern }) => usageLink(pattern, pattern), Limits: limitBadges });
    return { content: [quotas.length > 0 ? rows : empty("There are no quotas.")], next: start + PAGE_SIZE < quotas.length && String(start + PAGE_SIZE) };
  });
  return card("Quotas", hint(...prose("Change them with `fanfare quota set` or `fanfare topic apply`.")), list.element);
}

/**
 * Returns a place for the button that revokes the tenant whose prefixes a pattern shows. It stays empty unless a quota declares that tenant.
 * @param {string} pattern @param {() => void} onRevoked @param {AbortSignal} signal
 */
function revokeButton(pattern, onRevoked, signal) {
  const place = h("span");
  const tenant = /^([^*>]+)\.(?:\*\.)?>$/.exec(pattern)?.[1];
  if (!tenant) return place;
  const segments = tenant.split(".");
  /** @param {string[]} wanted */
  const declares = (wanted) => wanted.length === segments.length + 1 && segments.every((segment, at) => [segment, "*"].includes(wanted[at]));
  request("v1/quotas", {}, { signal }).then(({ quotas }) => {
    if (!quotas.some((quota) => declares(quota.pattern.split(".")))) return;
    update(place, button("Revoke tokens", () => confirmTenantRevocation(tenant, onRevoked), { class: "danger" }));
  }, () => {
    // The card of quotas shows the same error.
  });
  return place;
}

/**
 * Returns the first quota's pattern that declares many tenants, or else that of a single tenant and its neighbours.
 * @param {AbortSignal} signal
 */
async function defaultPattern(signal) {
  const patterns = (await request("v1/quotas", {}, { signal })).quotas.map(({ pattern }) => pattern);
  return patterns.find((pattern) => pattern.includes("*")) ?? patterns.at(0)?.replace(/[^.]+\.>$/, "*.>") ?? "*.>";
}

/** @type {View} */
export function tenantsPage(query, signal) {
  const pattern = query.get("pattern") ?? "";
  const [result, revoked] = [h("div", { role: "status" }), revokedTenantsCard(signal)];
  function onRevoked() {
    update(result, notice("good", "The tenant's tokens are revoked"));
    revoked.reload();
  }
  const search = input({ type: "search", value: pattern, placeholder: "t.*.>", maxlength: "255" });
  const show = () => location.assign(href("tenants", { pattern: search.value.trim() }));
  const [errors, usage] = [h("div"), h("div", {}, loading())];
  repeat(errors, signal, async () => {
    const shown = pattern || (await defaultPattern(signal));
    search.value ||= shown;
    usage.replaceChildren(usagePanel(shown, signal));
    return false;
  }, FIRST_PAUSE_MS);
  return [
    heading("Tenants", "Each prefix that the pattern matches is a tenant. Open one to see the prefixes below it.", revokeButton(pattern, onRevoked, signal)),
    result,
    h("section", { class: "card" }, form("fields", show, field("Pattern", search), submit("Measure"))),
    h("div", { class: "stack" }, errors, usage),
    quotasCard(signal),
    revoked.element,
  ];
}
