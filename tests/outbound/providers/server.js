// What the mocks of all push providers share: key files, and a TLS server on loopback.

import { execFileSync } from "node:child_process";
import { generateKeyPairSync, randomUUID } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createSecureServer } from "node:http2";
import { createServer } from "node:https";
import { tmpdir } from "node:os";
import { join } from "node:path";

const dir = mkdtempSync(join(tmpdir(), "fanfare-providers-"));
process.once("exit", () => rmSync(dir, { recursive: true, force: true }));

/** Writes a temporary file, and returns its path. */
export function save(text) {
  const path = join(dir, randomUUID());
  writeFileSync(path, text);
  return path;
}

/** Returns a new key pair, with the private key also as `pem`. */
export function keyPair(type = "ec") {
  const pair = generateKeyPairSync(type, { namedCurve: "P-256", modulusLength: 2048 });
  return { ...pair, pem: pair.privateKey.export({ type: "pkcs8", format: "pem" }) };
}

/** Returns a new self-signed certificate for loopback. */
export function certificate() {
  const key = keyPair().pem;
  const names = ["-subj", "/CN=mock", "-addext", "subjectAltName=IP:127.0.0.1,DNS:localhost"];
  const file = save(execFileSync("openssl", ["req", "-x509", "-days", "2", "-key", save(key), ...names]));
  return { key, cert: readFileSync(file), file };
}

const trusted = certificate();

/** Starts a server that speaks only HTTP/2, or with `http1` only HTTP/1.1. Nodes trust it if they have its `env`. */
export async function listen(handle, { http1 = false, ...options } = {}) {
  const server = (http1 ? createServer : createSecureServer)({ ...trusted, ...options }, handle);
  const sockets = [];
  server.on("connection", (socket) => sockets.push(socket));
  await once(server.listen(0, "127.0.0.1"), "listening");
  const host = `127.0.0.1:${server.address().port}`;
  return {
    server,
    /** Every connection so far. */
    sockets,
    host,
    url: `https://${host}`,
    env: { SSL_CERT_FILE: trusted.file },
    close() {
      server.close();
      for (const socket of sockets) socket.destroy();
    },
  };
}
