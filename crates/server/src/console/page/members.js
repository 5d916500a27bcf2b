// The members of a topic (presence).

import { request } from "./api.js";
import { card, code, empty, hint, table } from "./dom.js";
import { plural } from "./format.js";
import { PAGE_SIZE, pagedList } from "./list.js";
import { userLink } from "./routes.js";

/** @param {string} topic @param {AbortSignal} signal */
export function membersCard(topic, signal) {
  const list = pagedList(signal, async (after, signal) => {
    const { members, count, guests, more } = await request("v1/members", { topic, after, limit: PAGE_SIZE }, { signal });
    if (count + guests === 0) return { content: [empty("Nobody has joined. Subscribing alone does not make a client a member.")] };
    const rows = members.length > 0 && table(members, {
      Member: ({ id }) => userLink(id, topic),
      Data: ({ data }) => data !== undefined && code(JSON.stringify(data)),
    });
    return { content: [hint(`${plural(count, "member")} and ${plural(guests, "guest")}`), rows], next: more && members.at(-1)?.id };
  }, true);
  return card("Members", list.element);
}
