// The responses that the console reads. See docs/admin-api.md, docs/protocol.md and ../overview.rs.

type Tone = "good" | "warn" | "bad" | "plain";
type Child = Node | string | false | null | undefined;
type Rules = Record<string, string | number | boolean>;

type Admin = import("fanfare-client/admin").Admin;
type Topic = import("fanfare-client/admin").Topic;
type TenantUsage = import("fanfare-client/admin").TenantUsage;
type Session = import("fanfare-client/admin").Session;
type Trace = import("fanfare-client/admin").Trace;
type TraceEvent = import("fanfare-client/admin").TraceEvent & { last_time?: string };
type Unresponsive = Trace["unresponsive"];

/** Builds a page. `signal` is aborted when the operator leaves it. */
type View = (query: URLSearchParams, signal: AbortSignal) => Child[];

interface NodeRow {
  name: string;
  role: "storage" | "edge";
  zone: string | null;
  state: string;
  address: string;
  version: string;
  round_trips_us: Record<string, number>;
  votes_only: boolean;
  should_not_lead: string | null;
  at_ms: number | null;
  metrics: Record<string, number>;
}

interface Overview {
  cluster: string;
  node: string;
  open: boolean;
  shards: number;
  snapshot_age_ms: number | null;
  problems: { outage: boolean; title: string; detail: string }[];
  nodes: NodeRow[];
  zones: { name: string; majority_of_shards: number; majority_of_metadata: boolean }[];
}

interface Message {
  type: "message";
  position: string;
  time: string;
  event?: string;
  end?: string;
  set?: string;
  unset?: string;
  by?: string;
  tags?: Record<string, string>;
  content_type: string;
  data?: unknown;
  data_base64?: string;
}

interface Hook {
  name: string;
  url: string;
  topics: string[];
  ends?: string[];
  presence: string[];
  state: "ok" | "paused" | "failing";
  lag: number;
  oldest_ms: number;
  missed: number;
  made_ms: number | null;
  made_by: string | null;
  changed_ms: number | null;
  changed_by: string | null;
  last_error: string | null;
  blocked?: { topic: string; position: string; failing_ms: number; error: string }[];
}

/** An admin route responds with the result of the JavaScript client's method of the same name. */
type AdminResponses = { [Name in keyof Admin as `v1/${Name}`]: Awaited<ReturnType<Admin[Name]>> };

/** The response of each route. */
interface Responses extends Omit<AdminResponses, "v1/rules" | "v1/hooks" | "v1/topics"> {
  overview: Overview;
  "v1/history": { items: Message[]; more: boolean; before?: string };
  "v1/members": { count: number; guests: number; members: { id: string; data?: unknown }[]; more: boolean };
  "v1/messages": { deleted: boolean };
  "v1/poll": { items: unknown[]; more: boolean; cursor: string };
  "v1/publish": { position: string };
  "v1/state": { head: string; items: (Message & { set: string })[] };
  "v1/rules": { rules: (Rules & { pattern: string })[]; defaults: Rules; create: string };
  "v1/topics": AdminResponses["v1/topics"] & { missing_shards: number[] };
  "v1/hooks": { hooks: Hook[]; missing_shards: number[] };
}

interface JSON {
  rawJSON?(text: string): unknown;
}
