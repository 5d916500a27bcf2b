import type { Run } from "fanfare-client";
import { after } from "next/server";
import { fanfare } from "@/lib/fanfare";
import { model } from "@/lib/model";
import { asUser } from "@/lib/route";
import { findTicket } from "@/lib/tickets";
import { topicsOf, type Line } from "@/lib/topics";

/** Starts an AI reply. It is a topic of its own, so it does not depend on this request, or on the page that asked. */
export const POST = (_: Request, { params }: { params: Promise<{ id: string }> }) => asUser(async (user) => {
  const { id } = await params;
  const { subject } = await findTicket(user, id);
  const topics = topicsOf(user), name = crypto.randomUUID();
  // Readers learn the name only after `open`. From then on, the cluster ends the reply if this process dies.
  const run = await fanfare.open(topics.run(name));
  try {
    await fanfare.publish(topics.chat(id), { run: name } satisfies Line);
  } catch (error) {
    await run.fail();
    throw error;
  }
  after(() => write(run, subject));
});

async function write(run: Run, prompt: string): Promise<void> {
  try {
    for await (const word of model(prompt, run.signal)) await run.write(word);
    await run.end();
  } catch (error) {
    // After a Stop the topic has ended already, which is no error.
    if (!run.signal.reason?.end) console.error(error);
    await run.fail();
  }
}
