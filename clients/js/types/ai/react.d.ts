// The React hook for a chat of Vercel's AI SDK that all of a user's devices share.

import type { ChatClass, ChatConnection, ChatInit } from "../ai.js";

/**
 * Returns the chat for `useChat({ chat })`, and keeps it current while the component is mounted below a `FanfareProvider`. A new `id` or
 * `prefix` makes a new chat, and only then is `messages` read. Callbacks, `headers` and `body` are those of the latest render.
 */
export function useSharedChat<C extends ChatClass>(Chat: C, options: Omit<ChatConnection, "fanfare"> & ChatInit<C>): InstanceType<C>;
