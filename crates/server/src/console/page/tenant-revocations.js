// Revokes the tokens of a tenant, and lists and lifts such revocations.

import { request } from "./api.js";
import { confirmAction } from "./dialog.js";
import { button, card, code, empty, h, hint, prose, table } from "./dom.js";
import { PAGE_SIZE, pagedList } from "./list.js";

/** The subjects of all tenants' revocations begin with this, so they are adjacent in the list. */
const SUBJECT_PREFIX = "$tenant.";

/** @param {string} tenant @param {() => void} onDone */
export function confirmTenantRevocation(tenant, onDone) {
  confirmAction("Revoke", "Revoke this tenant's tokens?", [
    h("p", {}, "Every token issued so far with a grant that begins with ", code(`${tenant}.`), " stops working, and its sessions end within five seconds."),
    h("p", {}, "Devices stop following the tenant's topics. Wider grants, API keys and messages stay."),
    h("p", {}, "Clients then ask your application for a new token. To keep the tenant out, block it there first."),
  ], async () => {
    await request("v1/revoke", {}, { method: "POST", body: JSON.stringify({ tenant }) });
    onDone();
  });
}

/** @param {string} tenant @param {() => void} onDone */
function confirmLift(tenant, onDone) {
  confirmAction("Lift revocation", "Lift this revocation?", [
    h("p", {}, "The revoked tokens of ", code(tenant), " are valid again, unless they have expired. Push registrations do not return."),
  ], async () => {
    await request("v1/revocations", { tenant }, { method: "DELETE" });
    onDone();
  });
}

/** @param {AbortSignal} signal @returns {{element: Child, reload: () => void}} */
export function revokedTenantsCard(signal) {
  /** @type {ReturnType<typeof pagedList>} */
  const list = pagedList(signal, async (after, signal) => {
    const page = await request("v1/revocations", { after: after ?? SUBJECT_PREFIX, limit: PAGE_SIZE + 1 }, { signal });
    const all = page.revocations.flatMap(({ tenant, ...rest }) => (tenant ? { tenant, ...rest } : []));
    const shown = all.slice(0, PAGE_SIZE);
    const rows = table(shown, {
      Tenant: ({ tenant }) => code(tenant),
      "Tokens issued until": (revocation) => new Date(revocation.revoked_ms).toLocaleString(),
      Action: ({ tenant }) => button("Lift", () => confirmLift(tenant, list.reload)),
    });
    return { content: [shown.length > 0 ? rows : empty("No tenant is revoked.")], next: all.length > PAGE_SIZE && shown.at(-1)?.subject };
  });
  const element = card("Revoked tenants", hint(...prose("To delete a tenant's topics too, use `fanfare erase --tenant`.")), list.element);
  return { element, reload: list.reload };
}
