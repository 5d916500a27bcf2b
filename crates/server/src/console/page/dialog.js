// Asks for confirmation before a change.

import { button, errorNotice, h, row, update } from "./dom.js";

/**
 * Runs `action` if the operator confirms it. The dialog stays open and shows the error if that fails.
 * @param {string} verb the label of the button @param {string} question @param {Child[]} details
 * @param {() => Promise<void>} action
 */
export function confirmAction(verb, question, details, action) {
  const errors = h("div");
  const confirm = button(verb, async () => {
    confirm.disabled = true;
    try {
      await action();
      dialog.close();
    } catch (error) {
      update(errors, errorNotice("The request failed", error));
      confirm.disabled = false;
    }
  }, { class: "primary danger" });
  const cancel = button("Cancel", () => dialog.close(), { autofocus: "" });
  const dialog = h("dialog", { "aria-label": question },
    h("div", { class: "stack" }, h("h2", {}, question), ...details, errors, row(cancel, confirm)));
  dialog.addEventListener("close", () => dialog.remove());
  // As a part of the page, the dialog disappears when the operator leaves it.
  document.querySelector("main")?.append(dialog);
  dialog.showModal();
}
