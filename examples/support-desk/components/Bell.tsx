import type { Position } from "fanfare-client";
import { useTopic } from "fanfare-client/react";
import { describe } from "@/lib/api";
import { nameOf, type User } from "@/lib/people";
import { topicsOf, type Notice } from "@/lib/topics";

/** The position that the user has seen is a topic too, so the count is the same on all their devices. */
export function Bell({ me, show }: { me: User; show(ticket: string): void }) {
  const inbox = useTopic<Notice>(topicsOf(me).inbox);
  const seen = useTopic<Position>(topicsOf(me).seen, { last: 1 });
  const unread = inbox.state === "live" && seen.state === "live" ? inbox.unread(seen.latest) : 0;
  const notices = inbox.rows.filter((row) => row.type === "message").slice(-20).reverse();
  const failure = seen.rows.at(-1)?.why;
  return (
    <>
      <button className="quiet bell" aria-label={`Notifications: ${unread} new`} popoverTarget="notices" onClick={() => unread > 0 && seen.send(inbox.head)}>
        <svg viewBox="0 0 24 24" aria-hidden="true"><path d="M4 17h16l-2-3v-4a6 6 0 0 0-12 0v4zM10 21h4" /></svg>
        {unread > 0 && <b>{unread}</b>}
      </button>
      <div id="notices" popover="auto">
        {failure && <p className="error" role="alert">Not marked as read. {describe(failure)}</p>}
        {notices.map(({ id, by, data }) => (
          <button key={id} className="item" popoverTarget="notices" onClick={() => show(data.ticket)}>
            <b>{nameOf(by)}</b>
            <small>{data.text}</small>
          </button>
        ))}
        {notices.length === 0 && <p className="empty">Nothing yet.</p>}
      </div>
    </>
  );
}
