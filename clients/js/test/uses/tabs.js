/* <!--<ul id="list"></ul>--> */
// One of several tabs that share a connection.
/* global list */

import { connect } from "fanfare-client";
import { tabs } from "fanfare-client/tabs";

const { searchParams } = new URL(location.href);
const sockets = [];
class Counted extends WebSocket {
  constructor(...how) {
    super(...how);
    sockets.push(this);
  }
}
const client = connect(undefined, { WebSocket: Counted, share: tabs(searchParams.get("user") ?? "anna") });
const show = (text) => list.append(Object.assign(document.createElement("li"), { textContent: text }));
client.subscribe("news", ({ data }) => show(data), { from: searchParams.get("from") ?? "earliest", gap: ({ reason }) => show(reason) });
Object.assign(window, { client, sockets: () => sockets.filter(({ readyState }) => readyState < 2).length });
