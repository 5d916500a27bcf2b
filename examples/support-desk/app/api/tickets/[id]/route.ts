import { z } from "zod";
import { fanfare } from "@/lib/fanfare";
import { asUser } from "@/lib/route";
import { findTicket } from "@/lib/tickets";
import { topicsOf } from "@/lib/topics";

const Body = z.object({ solved: z.boolean() });

export const PATCH = (request: Request, { params }: { params: Promise<{ id: string }> }) => asUser(async (user) => {
  const { id } = await params;
  const { solved } = Body.parse(await request.json());
  // It names no `author`, because erasing that user would then remove the ticket.
  await fanfare.publish(topicsOf(user).tickets, { ...(await findTicket(user, id)), solved }, { set: id });
});
