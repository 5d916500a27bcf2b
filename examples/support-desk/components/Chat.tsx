import type { Row } from "fanfare-client/feed";
import { usePresence, useTopic } from "fanfare-client/react";
import { useState } from "react";
import { api } from "@/lib/api";
import { nameOf, type User } from "@/lib/people";
import { topicsOf, type Line, type Ticket } from "@/lib/topics";
import { Assistant, useAssistant } from "./Assistant";
import { Reactions } from "./Reactions";
import { Receipts } from "./Receipts";
import { useAction } from "./useAction";

export function Chat({ me, id, ticket, back }: { me: User; id: string; ticket: Ticket; back(): void }) {
  const topic = topicsOf(me).chat(id);
  // A message appears at once, and its row shows whether the backend has accepted it.
  const chat = useTopic<Line>(topic, { send: (line, { key }) => api("POST", `tickets/${id}/messages`, { ...line, key }) });
  const [text, setText] = useState("");
  const { members } = usePresence<{ typing: boolean }>(topic, { join: { data: { typing: text !== "" } } });
  const others = members.filter((member) => member.id !== me.id);
  const { act, busy, error } = useAction();
  const assistant = useAssistant(me, id);

  function ask() {
    assistant.sendMessage({ text: text.trim() || ticket.subject });
    setText("");
  }

  function send() {
    if (text.trim()) chat.send({ text: text.trim() });
    setText("");
  }

  return (
    <main className="chat">
      <div className="row title">
        <button className="quiet back" aria-label="Back to the tickets" onClick={back}>←</button>
        <div>
          <h2>{ticket.subject}</h2>
          <small>{others.map(({ id, data }) => `${nameOf(id)} is ${data?.typing ? "typing…" : "here"}`).join(", ") || "Only you are here"}</small>
        </div>
        <button className="quiet" disabled={busy} onClick={() => act(() => api("PATCH", `tickets/${id}`, { solved: !ticket.solved }))}>
          {ticket.solved ? "Reopen" : "Solve"}
        </button>
      </div>
      <div className="scroll">
        <div className="lines" role="log">
          {chat.more && <button className="quiet" onClick={chat.older}>Earlier messages</button>}
          {chat.rows.map((row) => <ChatRow key={row.id} me={me} ticket={id} row={row} />)}
          <Receipts me={me} ticket={id} last={chat.rows.filter((row) => row.state === "sent").at(-1)?.position} />
        </div>
      </div>
      <Assistant chat={assistant} />
      {error && <p className="error" role="alert">{error}</p>}
      <form className="row" onSubmit={(event) => { event.preventDefault(); send(); }}>
        <input aria-label="Message" placeholder="Write a message" maxLength={2000} value={text} onChange={(event) => setText(event.target.value)} />
        <button type="button" className="quiet" onClick={ask}>Ask AI</button>
        <button>Send</button>
      </form>
    </main>
  );
}

function ChatRow({ me, ticket, row }: { me: User; ticket: string; row: Row<Line> }) {
  if (row.type === "gap") return <p className="empty">Some messages are no longer kept.</p>;
  // A row that this page has sent has no `by` until the message itself arrives.
  const mine = row.by === me.id || row.by === undefined;
  return (
    <article className={mine ? "line mine" : "line"} data-state={row.state}>
      <small>{mine ? "You" : nameOf(row.by)} · {new Date(row.time).toLocaleTimeString([], { timeStyle: "short" })}</small>
      <p>{row.data.text}</p>
      {row.state === "sent" && <Reactions me={me} ticket={ticket} position={row.position} />}
      {row.retry && <div className="error">{row.why.message} <button className="chip" onClick={row.retry}>Retry</button></div>}
    </article>
  );
}
