// The backend's client. Only server code may import this file, because it uses the secret.

import { connect } from "fanfare-client";
import { grant, type Rights } from "fanfare-client/token";

export const nodes = (process.env.NODES ?? "http://127.0.0.1:8080").split(",");

export const sign = (user: string, rights: Rights): Promise<string> => grant(process.env.FANFARE_AUTH__SECRET ?? "", user, rights);

// `admin` is for reading a tenant's usage.
export const fanfare = connect(nodes, {
  token: () => sign("desk", { subscribe: ["t.>"], publish: ["t.>"], author: ["t.>"], admin: true }),
});
