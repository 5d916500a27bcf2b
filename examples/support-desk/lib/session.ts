// The login has no password: a cookie names the user. Replace it with your own.

import { cookies } from "next/headers";
import { findUser, type User } from "./people";

export const COOKIE = "desk_user";

export async function currentUser(): Promise<User | undefined> {
  return findUser((await cookies()).get(COOKIE)?.value);
}
