// Tells how busy tenants are, by comparing two measurements of their usage.

/** A tenant's usage, and when it was measured. @typedef {TenantUsage & {atMs: number}} Sample */

/**
 * Returns the messages per second of each tenant. It leaves out those for which that is not known: if a measurement is
 * partial, or if topics were deleted or forgotten in between.
 * @param {{samples: Sample[], complete: boolean, atMs: number}} before @param {Sample[]} now
 */
export function messageRates(before, now) {
  const earlier = new Map(before.samples.map((sample) => [sample.tenant, sample]));
  // A tenant that a complete list lacks had no topics.
  const absent = before.complete ? { published: 0, partial: false, atMs: before.atMs } : undefined;
  /** @type {Map<string, number>} */
  const rates = new Map();
  for (const { tenant, published, partial, atMs } of now) {
    const old = earlier.get(tenant) ?? absent;
    if (!old || old.partial || partial || published < old.published) continue;
    rates.set(tenant, (1000 * (published - old.published)) / Math.max(atMs - old.atMs, 1));
  }
  return rates;
}
