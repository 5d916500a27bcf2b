import { z } from "zod";
import { asUser } from "@/lib/route";
import { findTicket, Id, say } from "@/lib/tickets";

const Body = z.object({ text: z.string().trim().min(1, "Write something.").max(2000, "Use at most 2,000 characters."), key: Id });

export const POST = (request: Request, { params }: { params: Promise<{ id: string }> }) => asUser(async (user) => {
  const { id } = await params;
  const { text, key } = Body.parse(await request.json());
  await findTicket(user, id);
  return say(user, id, text, key);
});
