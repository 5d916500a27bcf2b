import type { UIMessage } from "ai";
import { createChatRoutes } from "fanfare-client/ai";
import { after } from "next/server";
import { fanfare } from "@/lib/fanfare";
import { model } from "@/lib/model";
import type { User } from "@/lib/people";
import { asUser } from "@/lib/route";
import { findTicket } from "@/lib/tickets";
import { topicsOf } from "@/lib/topics";

/** Each ticket has one conversation with the assistant, in the topics of its tenant. */
const routesOf = (user: User) => createChatRoutes<UIMessage>({
  fanfare,
  prefix: topicsOf(user).tenant,
  authorize: async ({ id }) => Boolean(await findTicket(user, id)),
  reply: ({ messages, abortSignal }) => model(messages, abortSignal),
  waitUntil: after,
});

export const POST = (request: Request) => asUser((user) => routesOf(user).POST(request));
export const DELETE = (request: Request) => asUser((user) => routesOf(user).DELETE(request));
