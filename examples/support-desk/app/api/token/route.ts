import { sign } from "@/lib/fanfare";
import { asUser } from "@/lib/route";
import { rightsOf } from "@/lib/topics";

// Without this, the build would call the route to see whether it is static.
export const dynamic = "force-dynamic";

export const GET = () => asUser((user) => sign(user.id, rightsOf(user)));
