// Folds the lists and changes of `$members.T` into who is here, and finds who has really come or gone.

/** @typedef {import("../../types/presence.js").Member} Member @typedef {import("../../types/presence.js").Here} Here */

/**
 * A function that takes each message, and gives the list if there is something to show.
 * `quiet`: the message is older than its reader, so it announces nobody.
 * @returns {(message: { event?: string, data?: any }, quiet: boolean) => Here | undefined}
 */
export function newRoster() {
  /** @type {Map<string, Member>} */
  const known = new Map();
  /** @type {{ count: number, guests: number } | undefined} */
  let counts;
  let listed = false, partial = false, shown = "";

  return ({ event, data }, quiet) => {
    const list = event === "$members";
    listed ||= list;
    if (!listed || (!list && event !== "$change")) return undefined;
    const settling = Boolean(data.settling);
    // Only beside a whole list is a new name an arrival. In a sample, or at first, it may have been here for hours.
    const announce = !quiet && counts && !partial && !data.partial;
    /** @type {Member[]} */
    const named = list ? data.members ?? [] : [...(data.joined ?? []), ...(data.updated ?? [])];

    const ids = new Set(named.map(({ id }) => id));
    /** @type {string[]} */
    const gone = settling ? [] : list ? [...known.keys()].filter((id) => !ids.has(id)) : data.left ?? [];
    const left = gone.flatMap((id) => known.get(id) ?? []);
    for (const id of gone) known.delete(id);
    const joined = named.filter(({ id }) => !known.has(id));
    const updated = named.filter(({ id, data }) => known.has(id) && JSON.stringify(known.get(id)?.data) !== JSON.stringify(data));
    for (const member of [...joined, ...updated]) known.set(member.id, member);

    if (!settling) counts = { count: data.count, guests: data.guests ?? 0 };
    // What a settling list adds to a sample is still a sample.
    partial = Boolean(data.partial) || (settling && partial);
    const state = { ...(counts ?? { count: known.size, guests: 0 }), settling, partial };
    const same = shown === JSON.stringify(state) && !(joined.length + updated.length + left.length);
    shown = JSON.stringify(state);
    if (same && !quiet) return undefined;
    return { members: [...known.values()], ...state, joined: announce ? joined : [], updated: quiet ? [] : updated, left: announce ? left : [] };
  };
}
