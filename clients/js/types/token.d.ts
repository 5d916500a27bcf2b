// Signs tokens for your application's users. Use it only in a backend, because the secret can impersonate any user.

/** The permissions of a token, as lists of up to 100 topic patterns each. */
export interface Rights {
  /** Subscribe, poll and read history. */
  subscribe?: string[];
  publish?: string[];
  /** Only poll and read history. */
  history?: string[];
  /** Join, and read the member list. */
  presence?: string[];
  /** Delete any message of these topics, and the topics themselves. Nodes of older releases refuse a token that has this right. */
  delete?: string[];
  /** Name any user as the `author` of a message to these topics. It is for backends. Nodes of older releases refuse a token that has it. */
  author?: string[];
  /** The member data that others see for this user: JSON of up to 1 KiB. The client cannot override it. */
  member_data?: unknown;
  /** Administer the cluster and its topics. */
  admin?: boolean;
}

/**
 * Signs a token for one user. Nodes verify it without contacting your backend.
 *
 * @param secret  The nodes' `auth.secret`, as a string of at least 32 bytes.
 * @param user    The user's id in your application. Subscribers see it in `by` of this user's messages.
 * @param rights  The user's permissions. Default: those in the nodes' configuration (`auth.user`).
 * @param seconds How long the token is valid. Default: 900. A stolen token works for just as long.
 */
export function grant(secret: string, user: string | number | bigint, rights?: Rights, seconds?: number): Promise<string>;

/**
 * Escapes a string as one topic segment, the way nodes expand `{sub}`. Use it wherever users choose their ids: for a user named
 * `*`, `user.*.inbox` would match every inbox.
 */
export function segment(text: string | number | bigint): string;
