import { cookies } from "next/headers";
import { findUser } from "@/lib/people";
import { COOKIE } from "@/lib/session";

/** Signs in, or out if the form names no user. The page then loads again, so the next user gets a new client. */
export async function POST(request: Request): Promise<Response> {
  const user = findUser(new URLSearchParams(await request.text()).get("user"));
  (await cookies()).set(COOKIE, user?.id ?? "", { httpOnly: true, sameSite: "lax" });
  return new Response(null, { status: 303, headers: { Location: "/" } });
}
