"use client";

import { connect } from "fanfare-client";
import { FanfareProvider, useStatus, useTopicState } from "fanfare-client/react";
import { useSearchParams } from "next/navigation";
import { useState } from "react";
import { token } from "@/lib/api";
import { TENANTS, type User } from "@/lib/people";
import { topicsOf, type Ticket } from "@/lib/topics";
import { Bell } from "./Bell";
import { Chat } from "./Chat";
import { Tickets } from "./Tickets";

export function Desk({ me, nodes }: { me: User; nodes: string[] }) {
  // The client connects on first use, and moves to another node if its own fails.
  const [client] = useState(() => connect(nodes, { token }));
  return <FanfareProvider client={client}><Workspace me={me} /></FanfareProvider>;
}

/** Shows a ticket, or only the list. Next.js passes the new address to `useSearchParams`. */
const show = (id?: string) => history.pushState(null, "", id ? `/?ticket=${id}` : "/");

function Workspace({ me }: { me: User }) {
  const tickets = useTopicState<Ticket>(topicsOf(me).tickets);
  const id = useSearchParams().get("ticket") ?? "";
  const ticket = tickets.values.get(id)?.data;
  const { state } = useStatus();
  return (
    <div className={ticket ? "desk with-chat" : "desk"}>
      <header>
        <h1>{TENANTS[me.tenant]} <span>Support</span></h1>
        <p role="status">{state === "connecting" && "Reconnecting…"}{state === "closed" && <a href="/">Sign in again</a>}</p>
        <Bell me={me} show={show} />
        <form method="post" action="/api/session"><button className="quiet">Sign out {me.name}</button></form>
      </header>
      <Tickets tickets={tickets} current={id} show={show} />
      {ticket
        ? <Chat key={id} me={me} id={id} ticket={ticket} back={() => show()} />
        : <main className="empty">Choose a ticket, or open a new one.</main>}
    </div>
  );
}
