import type { Position } from "fanfare-client";
import { useTopicState } from "fanfare-client/react";
import { segment } from "fanfare-client/token";
import { useEffect } from "react";
import { nameOf, type User } from "@/lib/people";
import { topicsOf } from "@/lib/topics";

/** Each user has one value: the position of the last message that they have read. */
export function Receipts({ me, ticket, last }: { me: User; ticket: string; last?: Position }) {
  const { values, set } = useTopicState<Position>(topicsOf(me).receipts(ticket));
  useEffect(() => {
    const report = () => {
      if (last && !document.hidden) set(segment(me.id), last).catch(console.warn);
    };
    report();
    document.addEventListener("visibilitychange", report);
    return () => document.removeEventListener("visibilitychange", report);
  }, [last, me.id, set]);

  const readers = new Set([...values.values()].filter(({ by, data }) => data === last && by !== me.id).map(({ by }) => nameOf(by)));
  return <small className="receipts">{readers.size > 0 && `Read by ${[...readers].join(", ")}`}</small>;
}
