// What all routes share: they need a user, and turn errors into sentences for that user.

import { Failure } from "fanfare-client";
import { ZodError } from "zod";
import type { User } from "./people";
import { currentUser } from "./session";

export class Refusal extends Error {
  constructor(readonly status: number, message: string) {
    super(message);
  }
}

/** Responds with the result of `handle` as JSON, unless it is a response. */
export async function asUser(handle: (user: User) => Promise<unknown>): Promise<Response> {
  try {
    const user = await currentUser();
    if (!user) throw new Refusal(401, "Please sign in again.");
    const result = await handle(user);
    return result instanceof Response ? result : Response.json(result ?? null);
  } catch (error) {
    const { status, message } = explain(error);
    return Response.json({ error: message }, { status });
  }
}

function explain(error: unknown): Refusal {
  if (error instanceof Refusal) return error;
  if (error instanceof ZodError) return new Refusal(400, error.issues[0].message);
  if (error instanceof SyntaxError) return new Refusal(400, "The request is not JSON.");
  if (error instanceof Failure && error.code === "limit_exceeded") return new Refusal(403, "Your workspace has used up its quota.");
  console.error(error);
  return new Refusal(503, "That did not work. Please try again.");
}
