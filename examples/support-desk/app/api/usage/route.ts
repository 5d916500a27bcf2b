import { admin } from "fanfare-client/admin";
import { fanfare } from "@/lib/fanfare";
import { asUser } from "@/lib/route";
import { topicsOf } from "@/lib/topics";

export const dynamic = "force-dynamic";

export const GET = () => asUser(async (user) => (await admin(fanfare).usage(`${topicsOf(user).tenant}.>`)).usage[0]);
