// Who is here: to join a topic, to follow its members, and to ask for them (docs/presence.md).

import { defer, failure } from "./failure.js";
import { newGroups } from "./groups.js";
import { above } from "./position.js";
import { newJoins, unsupported } from "./presence/joins.js";
import { newRoster } from "./presence/roster.js";

/** @typedef {import("../types/index.js").Fanfare} Fanfare */

/** The room in a URL for the address, the topic and the options of `who`. */
const URL_BASE = 1000;

/** @param {Fanfare} client @returns {import("./presence/joins.js").Joins} */
const joinsOf = (client) => /** @type {any} */ (client)._presence(newJoins);

/** Whether a list or a change is a JSON object. @param {import("../types/index.js").Message} message */
const readable = ({ event, data }) => (event !== "$members" && event !== "$change") || (typeof data === "object" && data !== null && !ArrayBuffer.isView(data));

/** @param {import("../types/index.js").Message} message */
const unreadable = ({ topic }) => failure({ code: "bad_response", topic, detail: "the member list is not JSON: a member's data may be nested too deeply" });

/** @type {typeof import("../types/presence.js").join} */
export function join(client, topic, me = {}) {
  // Else it would be a guest, and nobody would know why.
  if (typeof me !== "object" || ("id" in me && !me.member)) throw new TypeError('say who joins like this: join(client, topic, { member: "anna" })');
  const joins = joinsOf(client), { status } = client;
  // A wait that was chosen without joins may be half a minute long.
  if (!joins.size() && status.state === "connecting" && status.next) client.retry();
  return joins.add(topic, me);
}

/** @type {typeof import("../types/presence.js").members} */
export function members(client, topic, on) {
  const joins = joinsOf(client), roster = newRoster(), ready = defer(), done = defer();
  let live = false;
  // `earliest` is the last list, also where another listener or tab has the topic and is past that list already.
  /** @type {import("../types/index.js").Subscription} */
  const subscription = client.subscribe(`$members.${topic}`, (message) => {
    if (!readable(message)) {
      const error = unreadable(message);
      console.error(error);
      for (const { no } of [ready, done]) no(error);
      return subscription.close();
    }
    const here = roster(message, !live);
    // What the list was on its way to the head is not shown.
    if (!here || (!live && message.backlog && above(subscription.head ?? "0-0", message.position))) return;
    live = true;
    ready.yes();
    return on(here);
  }, { from: "earliest", gap() {} });
  subscription.done.then(() => [ready, done].forEach(({ yes }) => yes()), (error) => {
    const why = error.topic && joins.lacking() ? unsupported(topic) : error;
    [ready, done].forEach(({ no }) => no(why));
  });
  return { ready: ready.promise, done: done.promise, close: subscription.close };
}

/** @type {typeof import("../types/presence.js").foldMembers} */
export function foldMembers(on) {
  const roster = newRoster();
  return (message) => {
    if (!readable(message)) throw unreadable(message);
    const here = roster(message, message.backlog);
    return here && on(here);
  };
}

/** @type {typeof import("../types/presence.js").who} */
export async function who(client, topic, { limit = 100, after, members: ids } = {}) {
  // Without `member` a node would list everybody.
  const none = ids?.length === 0;
  const query = new URLSearchParams({ format: "json", limit: String(none ? 0 : limit), ...(after !== undefined && { after }) });
  const named = [...new Set(ids)].map((member) => `&${new URLSearchParams({ member })}`);
  const parts = newGroups().split(named, (one) => one.length, URL_BASE).map((part) => part.join(""));
  try {
    const answers = await Promise.all((parts.length ? parts : [""]).map((part) => joinsOf(client).get("members", topic, () => query + part)));
    const found = answers.flatMap((one) => one.members), more = !none && (found.length > limit || answers.some((one) => one.more));
    return { ...Object.assign({}, ...answers), members: found.slice(0, limit), more };
  } catch (/** @type {any} */ error) {
    throw error.code === "no_route" ? unsupported(topic) : error;
  }
}
