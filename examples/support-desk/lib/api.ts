// The browser's requests to the backend.

/** Rejects with a sentence that can be shown to the user. */
export async function api<T = unknown>(method: string, path: string, body?: unknown): Promise<T> {
  const response = await fetch(`/api/${path}`, { method, body: JSON.stringify(body) }).catch(() => undefined);
  const result = await response?.json().catch(() => undefined);
  if (!response?.ok) throw new Error(result?.error ?? "The desk cannot be reached. Please try again.");
  return result;
}

/** Returns a sentence for an error of the library. */
export const describe = (error: Error & { code?: string }): string =>
  error.code === "limit_exceeded" ? "Your workspace has used up its quota." : "That did not work. Please try again.";

/** Fetches a token for the cluster. `null` tells the client that the user has signed out. */
export async function token(): Promise<string | null> {
  const response = await fetch("/api/token");
  if (response.status === 401) return null;
  if (!response.ok) throw new Error(`no token: ${response.status}`);
  return response.json();
}
