// Who is in the chat: the visitor, who joins on the chat's socket, and three made-up people, each with a client of the
// library on a separate node. A client that loses its node reconnects in time, so its member stays listed.

import { connect } from "/v1/client/index.js";
import { foldMembers, join } from "/v1/client/presence.js";
import { above, at, el, put } from "./say.js";

export const PEOPLE = ["Maya", "Tom", "Lena"];
// A node that freezes has to be noticed well within the 15 s that a member has to be back.
const HEARTBEAT = 5000;

/** Connects the made-up people, one to each node. */
export function invite(nodes, topic) {
  const bases = nodes.list.map(({ base }) => base);
  PEOPLE.forEach((name, n) => {
    const first = n % bases.length;
    const client = connect([...bases.slice(first), ...bases.slice(0, first)], { transports: ["ws"], heartbeat: HEARTBEAT });
    const member = join(client, topic, { member: name.toLowerCase() });
    client.watch(({ node }) => node && member.update({ name, node }));
  });
}

/** The list on the card. `me` is the id of the visitor. */
export class Here {
  constructor(topic, me) {
    Object.assign(this, { topic, me, list: `$members.${topic}`, position: null, rows: new Map() });
    this.fold = foldMembers((here) => this.paint(here));
  }

  /** What a new socket says first. The ids are above those of any draft. */
  frames(node) {
    return [
      { type: "join", id: 2 ** 31, topic: this.topic, member: this.me, data: { name: this.me, node: node.name } },
      { type: "subscribe", id: 2 ** 31 + 1, topic: this.list, from: this.position ?? "earliest" },
    ];
  }

  /** Folds what is about members, and gives the rest. A list follows every gap, so gaps say nothing. */
  take(items) {
    for (const item of items.filter(({ topic }) => topic === this.list)) {
      if (item.type === "gap") this.position = item.to;
      if (item.type !== "message" || !above(item.position, this.position)) continue;
      this.position = item.position;
      this.fold(item);
    }
    return items.filter(({ topic }) => topic !== this.list);
  }

  /** A member keeps its element for as long as it is here. */
  paint({ members, count }) {
    const ids = new Set(members.map(({ id }) => id));
    for (const [id, row] of this.rows) {
      if (ids.has(id)) continue;
      row.remove();
      this.rows.delete(id);
    }
    for (const { id, data } of members) {
      if (!this.rows.has(id)) {
        this.rows.set(id, el("li", { "data-member": id }, el("b"), " ", el("span")));
        at("here")[id === this.me ? "prepend" : "append"](this.rows.get(id));
      }
      const [name, node] = this.rows.get(id).children;
      put(name, id === this.me ? "you" : String(data?.name ?? id));
      put(node, data?.node ? `on ${data.node}` : "");
    }
    put(at("here-count"), `${count.toLocaleString("en")} here`);
  }
}
