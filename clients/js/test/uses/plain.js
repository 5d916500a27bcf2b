/* <!--
<button id="badge"></button>
<ul id="list"></ul>
<form id="form"><input id="input" name="text"></form>
<h1 id="score"></h1>
<p id="answer"></p>
--> */
// The four uses without a framework: a bell, a chat, a live score, the tokens of a model.
/* global answer, badge, form, input, list, score */

import { connect } from "fanfare-client";
import { feed } from "fanfare-client/feed";

const fanfare = connect(), bell = feed(fanfare, "user.17.notifications"), seen = feed(fanfare, "user.17.seen", { last: 1 });
const count = () => (badge.textContent = String(bell.get().unread(seen.get().latest) || ""));
bell.subscribe(count); seen.subscribe(count); badge.onclick = () => seen.get().send(bell.get().head);

const room = feed(fanfare, "chat.7"), text = (row) => (row.type === "gap" ? "…" : `${row.data.who}: ${row.data.text}`);
const line = (row) => Object.assign(document.createElement("li"), { className: row.state ?? "gap", textContent: text(row), onclick: row.retry });
room.subscribe(({ rows }) => list.replaceChildren(...rows.map(line)));
form.onsubmit = (event) => { event.preventDefault(); room.get().send({ who: "Anna", text: input.value }); form.reset(); };

fanfare.subscribe("match.41", ({ data }) => (score.textContent = `${data.home}:${data.away}`), { from: "last:1" });

for await (const item of fanfare.items("run.42", { from: "earliest" })) {
  if (item.event === "done") break;
  answer.append(item.type === "gap" ? " […] " : item.data);
}
answer.dataset.done = "";
