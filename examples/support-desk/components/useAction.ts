import { useState } from "react";

/** Runs what a button does, and tracks whether it is running and why it failed. */
export function useAction() {
  const [busy, setBusy] = useState(false);
  const [error, setError] = useState("");
  async function act(action: () => Promise<unknown>): Promise<void> {
    setBusy(true);
    setError("");
    await action().catch((why: Error) => setError(why.message));
    setBusy(false);
  }
  return { act, busy, error };
}
