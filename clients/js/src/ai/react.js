"use client";
// The React hook for a shared chat. It is a module of its own, so that a backend can import ../ai.js without React.

import { useEffect, useInsertionEffect, useMemo } from "react";
import { useFanfare } from "../react.js";
import { newTransport } from "./chat/transport.js";

/** @type {typeof import("../../types/ai/react.js").useSharedChat} */
export function useSharedChat(Chat, options) {
  const fanfare = useFanfare();
  // Each chat keeps its own latest options, so that a request for the previous chat is not sent to the next.
  const newest = useMemo(() => ({ options }), [fanfare, options.id, options.prefix]);
  const transport = useMemo(() => newTransport(Chat, () => ({ ...newest.options, fanfare })), [newest]);
  useInsertionEffect(() => {
    newest.options = options;
  });
  useEffect(() => transport.connect(), [transport]);
  return transport.chat;
}
