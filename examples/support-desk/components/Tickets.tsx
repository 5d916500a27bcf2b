import type { TenantUsage } from "fanfare-client/admin";
import type { StateView } from "fanfare-client/state";
import { useEffect, useState } from "react";
import { api } from "@/lib/api";
import type { Ticket } from "@/lib/topics";
import { useAction } from "./useAction";

export function Tickets({ tickets, current, show }: { tickets: StateView<Ticket>; current: string; show(id: string): void }) {
  const [solved, setSolved] = useState(false);
  const [subject, setSubject] = useState("");
  const { act, busy, error } = useAction();
  const listed = [...tickets.values].filter(([, { data }]) => data.solved === solved).sort(([, a], [, b]) => b.data.opened - a.data.opened);

  async function open() {
    show(await api<string>("POST", "tickets", { subject }));
    setSubject("");
    setSolved(false);
  }

  return (
    <aside>
      <form className="row" onSubmit={(event) => { event.preventDefault(); act(open); }}>
        <input aria-label="New ticket" placeholder="What is wrong?" required maxLength={100} value={subject} onChange={(event) => setSubject(event.target.value)} />
        <button disabled={busy || tickets.state !== "live"}>Add</button>
      </form>
      {error && <p className="error" role="alert">{error}</p>}
      <div className="tabs">
        <button aria-pressed={!solved} onClick={() => setSolved(false)}>Open</button>
        <button aria-pressed={solved} onClick={() => setSolved(true)}>Solved</button>
      </div>
      <nav aria-label="Tickets" aria-busy={tickets.state !== "live"}>
        {listed.map(([id, { data }]) => (
          <button key={id} className="item" aria-current={id === current} onClick={() => show(id)}>
            <b>{data.subject}</b>
            <small>{new Date(data.opened).toLocaleString([], { dateStyle: "medium", timeStyle: "short" })}</small>
          </button>
        ))}
        {listed.length === 0 && <p className="empty">{tickets.state === "live" ? "No tickets here." : "Loading…"}</p>}
      </nav>
      <Usage key={`${tickets.values.size} ${error}`} />
    </aside>
  );
}

function Usage() {
  const [usage, setUsage] = useState<TenantUsage | null>(null);
  useEffect(() => {
    api<TenantUsage | null>("GET", "usage").then(setUsage, console.warn);
  }, []);
  const limit = usage?.quota?.topics;
  if (!usage || !limit) return null;
  return <label className="usage">Quota: {usage.topics} of {limit.toLocaleString()} topics <progress value={usage.topics} max={limit} /></label>;
}
