// What the measurements of the JavaScript library share. They need FANFARE_BIN, and the packages that .ci/clients installs.

import WebSocket from "ws";
import { connect } from "../../../clients/js/src/index.js";
import { BACKEND } from "../../outbound/measure/support.js";

export { leaderOf, percentile, report, startDefaultCluster } from "../../outbound/measure/support.js";

/** Connects a backend to these nodes. @param {{ url: string }[]} nodes */
export const backend = (nodes) => connect(nodes.map(({ url }) => url), { token: BACKEND, WebSocket });
