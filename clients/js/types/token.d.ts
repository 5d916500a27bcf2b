// Tokens for the users of your application. For backends: whoever has the secret can be anybody.

/** What a token allows: lists of patterns, up to 100 each. */
export interface Rights {
  /** Subscribe, poll and read history. */
  subscribe?: string[];
  publish?: string[];
  /** Only poll and read history. */
  history?: string[];
  /** Join, and see who has joined. */
  presence?: string[];
  /** What others see of this user as a member: JSON of up to 1 KiB. The client can then say nothing else. */
  member_data?: unknown;
  /** Administer the cluster and its topics. */
  admin?: boolean;
}

/**
 * Signs a token for one user. Nodes verify it by themselves.
 *
 * @param secret  The nodes' `auth.secret`, as text: 32 bytes at least.
 * @param user    Who it is: the id in your application. Readers see it in `by` of what this user publishes.
 * @param rights  What this user may do. Without it, the nodes' configuration (`auth.user`) says so.
 * @param seconds How long the token is valid. Default: 900. A stolen one works for as long.
 */
export function grant(secret: string, user: string | number | bigint, rights?: Rights, seconds?: number): Promise<string>;

/**
 * A text as one segment of a topic, the way nodes fill in `{sub}`. Use it wherever users choose their ids:
 * with a user called `*`, `user.*.inbox` would be everybody's inbox.
 */
export function segment(text: string | number | bigint): string;
