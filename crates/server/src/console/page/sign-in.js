// The forms that ask for the operator's token and for an admin credential.

import { credentials } from "./api.js";
import { errorNotice, field, form, h, hint, input, prose, submit } from "./dom.js";

const TEXTS = {
  ops: {
    title: "Sign in to this node",
    label: "Operator token",
    help: "Enter the value of `ops.token` from this node's configuration.",
  },
  admin: {
    title: "Sign in as an administrator",
    label: "Admin token or API key",
    help: "Topics, rules and users need a credential with `admin`. To get one, run `fanfare token issue me --admin` " +
      "where the nodes' secret is set.",
  },
};

/**
 * @param {import("./api.js").CredentialKind} kind
 * @param {string | null} reason why the previous credential was rejected
 * @param {() => void} onEntered
 */
export function signInForm(kind, reason, onEntered) {
  const { title, label, help } = TEXTS[kind];
  const secret = input({ type: "password", required: "", maxlength: "16384", autofocus: "" });
  function save() {
    // A credential is often copied together with its quotes, or from a header.
    credentials.set(kind, secret.value.trim().replace(/^(["'])(.*)\1$/, "$2").replace(/^Bearer +/i, ""));
    onEntered();
  }
  return form("card sign-in", save,
    h("h1", {}, title),
    h("p", {}, ...prose(help)),
    reason && errorNotice("The credential was rejected", reason),
    field(label, secret),
    submit("Sign in"),
    hint("It is kept in this tab until you sign out or close it."));
}
