// What the backend does with tickets.

import type { Ack } from "fanfare-client";
import { readState } from "fanfare-client/state";
import { z } from "zod";
import { fanfare } from "./fanfare";
import { USERS, type User } from "./people";
import { Refusal } from "./route";
import { topicsOf, type Line, type Notice, type Ticket } from "./topics";

export const Id = z.string().regex(/^[\w-]{1,64}$/, "That is not an id.");

/** Looks only in the user's tenant, so another tenant's id finds nothing. */
export async function findTicket(user: User, id: string): Promise<Ticket> {
  const { values } = await readState<Ticket>(fanfare, topicsOf(user).tickets, { name: Id.parse(id) });
  const found = values.get(id);
  if (!found) throw new Refusal(404, "There is no such ticket.");
  return found.data;
}

/** Creates a user's `seen` topic along with the inbox, because a full tenant could not create it when the bell is clicked. */
async function prepareBell(user: User): Promise<void> {
  await fanfare.publish(topicsOf(user).seen, null, { expect: "0-0" }).catch((error) => {
    if (error.code !== "expectation_failed") console.error(error);
  });
}

/** Publishes a user's message, and rings the bells of the others. With the same `key`, a retry repeats neither. */
export async function say(user: User, ticket: string, text: string, key: string): Promise<Ack> {
  const draft = { author: user.id, key: `${user.id}:${key}` };
  // The tag `echo` tells the author's page which of its pending rows this message is.
  const ack = await fanfare.publish(topicsOf(user).chat(ticket), { text } satisfies Line, { ...draft, tags: { echo: key } });

  const notice: Notice = { ticket, text: [...text].slice(0, 100).join("") };
  const others = USERS.filter(({ id, tenant }) => tenant === user.tenant && id !== user.id);
  // The message is stored, so a bell that fails must not make it look unsent.
  await fanfare.publishMany(others.map((other) => ({ topic: topicsOf(other).inbox, data: notice, ...draft }))).catch(console.error);
  await Promise.all(others.map(prepareBell));
  return ack;
}
