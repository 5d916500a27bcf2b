import { z } from "zod";
import { fanfare } from "@/lib/fanfare";
import { asUser } from "@/lib/route";
import { say } from "@/lib/tickets";
import { topicsOf, type Ticket } from "@/lib/topics";

const Body = z.object({ subject: z.string().trim().min(1, "Describe the problem.").max(100, "Use at most 100 characters.") });

/** Opens a ticket, and responds with its id. */
export const POST = (request: Request) => asUser(async (user) => {
  const { subject } = Body.parse(await request.json());
  const id = crypto.randomUUID();
  // The chat comes first: if the quota refuses its topic, no ticket is listed.
  await say(user, id, subject, id);
  const ticket: Ticket = { subject, opened: Date.now(), solved: false };
  // The ticket belongs to the company, so it has no `author` with whom it would be erased.
  await fanfare.publish(topicsOf(user).tickets, ticket, { set: id });
  return id;
});
