import { fanfare } from "@/lib/fanfare";
import { asUser } from "@/lib/route";
import { Id } from "@/lib/tickets";
import { topicsOf } from "@/lib/topics";

/** Stops an AI reply, whichever process writes it. */
export const DELETE = (_: Request, { params }: { params: Promise<{ id: string }> }) =>
  asUser(async (user) => fanfare.stop(topicsOf(user).run(Id.parse((await params).id))));
