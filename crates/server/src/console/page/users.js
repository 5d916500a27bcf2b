// The page that looks up a user, and lists the open sessions.

import { card, field, form, heading, hint, input, prose, submit } from "./dom.js";
import { href } from "./routes.js";
import { sessionsCard } from "./sessions.js";

/** @param {URLSearchParams} query */
export function lookupForm(query) {
  const current = query.get("subject") ?? "";
  const subject = input({ value: current, required: "" });
  const topic = input({ value: query.get("topic") ?? "", maxlength: "255" });
  function open() {
    // Spaces around a pasted ID are an accident, but those of a linked one are a part of it.
    const id = subject.value === current ? current : subject.value.trim();
    location.hash = href("users", { subject: id, topic: topic.value.trim() });
  }
  return form("fields", open, field("User ID", subject), field("Topic of the message (optional)", topic), submit("Look up"));
}

/** @type {View} */
export const usersPage = (query, signal) => [
  heading("Users", "See who is connected, and what happened to each user on any node."),
  card("Why did a user miss a message?",
    hint(...prose("The ID is the `sub` of the user's token. The user does not have to be connected now.")),
    lookupForm(query)),
  sessionsCard("Open sessions", {}, signal).element,
];
