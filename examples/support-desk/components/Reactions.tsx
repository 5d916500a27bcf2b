import type { Position } from "fanfare-client";
import { useTopicState } from "fanfare-client/react";
import { segment } from "fanfare-client/token";
import type { User } from "@/lib/people";
import { topicsOf } from "@/lib/topics";
import { useAction } from "./useAction";

const SIGNS = { like: "♥", done: "✓" };

/** A reaction is a value with the name `USER.KIND.POSITION`. All rows of a chat share one subscription. */
export function Reactions({ me, ticket, position }: { me: User; ticket: string; position: Position }) {
  const { values, set, unset } = useTopicState<true>(topicsOf(me).reactions(ticket));
  const { act, error } = useAction();
  return (
    <div className="reactions">
      {Object.entries(SIGNS).map(([kind, sign]) => {
        const nameFor = (user: string) => `${user}.${kind}.${position}`, mine = nameFor(segment(me.id));
        const count = [...values.keys()].filter((name) => name === nameFor(name.split(".")[0])).length;
        const toggle = () => act(() => (values.has(mine) ? unset(mine) : set(mine, true)));
        return <button key={kind} className="chip" aria-label={`${kind}: ${count}`} aria-pressed={values.has(mine)} onClick={toggle}>{sign} {count || ""}</button>;
      })}
      {error && <span className="error" role="alert" title={error}>Not saved</span>}
    </div>
  );
}
