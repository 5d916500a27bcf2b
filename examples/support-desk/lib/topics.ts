// The topics of a user's tenant, and what is in them. All begin with the tenant, because grants and quotas work by prefix.

import { segment, type Rights } from "fanfare-client/token";
import type { User } from "./people";

/** A value of `tickets`, whose name is the ticket's id. */
export interface Ticket {
  subject: string;
  opened: number;
  solved: boolean;
}

/** A message of `chat`. */
export interface Line {
  text: string;
}

/** A message of `inbox`. */
export interface Notice {
  ticket: string;
  text: string;
}

export function topicsOf(user: User) {
  const tenant = `t.${segment(user.tenant)}`;
  return {
    tenant,
    tickets: `${tenant}.tickets`,
    chat: (ticket: string) => `${tenant}.ticket.${segment(ticket)}.chat`,
    receipts: (ticket: string) => `${tenant}.ticket.${segment(ticket)}.receipts`,
    reactions: (ticket: string) => `${tenant}.ticket.${segment(ticket)}.reactions`,
    inbox: `${tenant}.user.${segment(user.id)}.inbox`,
    seen: `${tenant}.user.${segment(user.id)}.seen`,
  };
}

/** A browser reads its tenant's tickets. It cannot publish to a chat, because the backend checks each message. */
export function rightsOf(user: User): Rights {
  const { tenant, tickets, inbox, seen } = topicsOf(user);
  return {
    subscribe: [tickets, `${tenant}.ticket.>`, `${tenant}.ai.*`, `${tenant}.run.>`, inbox, seen],
    publish: [`${tenant}.ticket.*.receipts`, `${tenant}.ticket.*.reactions`, seen],
    presence: [`${tenant}.ticket.*.chat`],
  };
}
