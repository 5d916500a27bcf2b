import type { EndReason, Gap, Message } from "fanfare-client";
import { useFold } from "fanfare-client/react";
import { api } from "@/lib/api";
import type { User } from "@/lib/people";
import { topicsOf } from "@/lib/topics";
import { useAction } from "./useAction";

interface Progress {
  text: string;
  end?: EndReason;
}

const EMPTY: Progress = { text: "" };
const NOTES: Record<string, string> = { done: "", stopped: "Stopped", expired: "This reply is no longer kept." };

function append({ text, end }: Progress, item: Message<string> | Gap): Progress {
  if (item.type === "gap") return { text, end: "expired" };
  return item.end ? { text, end: end ?? item.end } : { text: text + item.data, end };
}

/** Reads an AI reply from its first word, so it is complete after a reload and on every device. */
export function Reply({ me, run }: { me: User; run: string }) {
  const { text, end } = useFold(topicsOf(me).run(run), append, EMPTY);
  const { act, busy, error } = useAction();
  return (
    <article className="line reply" data-end={end} aria-busy={!end}>
      <small>Assistant</small>
      <p>{text || "…"}</p>
      {end
        ? <small>{NOTES[end] ?? "The reply broke off. Please ask again."}</small>
        : <button className="chip" disabled={busy} onClick={() => act(() => api("DELETE", `runs/${run}`))}>Stop</button>}
      {error && <span className="error" role="alert">{error}</span>}
    </article>
  );
}
