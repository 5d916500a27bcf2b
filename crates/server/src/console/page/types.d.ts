// The responses that the console reads. See docs/admin-api.md, docs/protocol.md and ../overview.rs.

type Tone = "good" | "warn" | "bad" | "plain";
type Child = Node | string | false | null | undefined;
type Rules = Record<string, string | number>;

/** Builds a page. `signal` is aborted when the operator leaves it. */
type View = (query: URLSearchParams, signal: AbortSignal) => Child[];

interface NodeRow {
  name: string;
  role: "storage" | "edge";
  state: string;
  address: string;
  version: string;
  at_ms: number | null;
  metrics: Record<string, number>;
}

interface Overview {
  cluster: string;
  node: string;
  open: boolean;
  shards: number;
  problems: { outage: boolean; title: string; detail: string }[];
  nodes: NodeRow[];
}

interface Topic {
  topic: string;
  class: string;
  start: string;
  head: string;
  messages: number;
  bytes: number;
  rules: Rules;
  own: Rules;
}

interface Message {
  type: "message";
  position: string;
  time: string;
  event?: string;
  by?: string;
  tags?: Record<string, string>;
  content_type: string;
  data?: unknown;
  data_base64?: string;
}

interface Session {
  session: string;
  node: string;
  transport: string;
  subject: string | null;
  address: string | null;
  agent: string | null;
  name: string | null;
  topics: { topic: string; position: string; lag: number | null }[];
  topic_count: number;
  patterns: string[];
  lag: number;
  age_ms: number;
}

interface TraceEvent {
  time: string;
  node: string;
  kind: string;
  session?: string;
  transport?: string;
  address?: string;
  client?: string;
  topic?: string;
  position?: string;
  code?: string;
  detail?: string;
  count?: number;
  last_time?: string;
  positions?: Record<string, string>;
}

type Unresponsive = { node: string; reason: string }[];

interface Hook {
  name: string;
  url: string;
  topics: string[];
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

interface Trace {
  events: TraceEvent[];
  more: boolean;
  since: string | null;
  unresponsive: Unresponsive;
}

/** The response of each route. */
interface Responses {
  overview: Overview;
  "v1/disconnect": { closed: number; unresponsive: Unresponsive };
  "v1/history": { items: Message[]; more: boolean; before?: string };
  "v1/members": { count: number; guests: number; members: { id: string; data?: unknown }[]; more: boolean };
  "v1/messages": { deleted: boolean };
  "v1/poll": { items: unknown[]; more: boolean; cursor: string };
  "v1/publish": { position: string };
  "v1/revoke": { revoked_ms: number };
  "v1/rules": { rules: (Rules & { pattern: string })[]; defaults: Rules; create: string };
  "v1/sessions": { sessions: Session[]; more: boolean; unresponsive: Unresponsive };
  "v1/topics": { topics: Topic[]; more: boolean };
  "v1/hooks": { hooks: Hook[]; missing_shards: number[] };
  "v1/trace": Trace;
}

interface JSON {
  rawJSON?(text: string): unknown;
}
