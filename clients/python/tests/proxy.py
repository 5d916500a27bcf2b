"""An HTTP proxy with the limits of real ones. It carries polls and publishes, but no WebSockets."""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Thread


@dataclass
class Proxy:
    url: str = ""
    base_path: str = ""
    longest_url: int = 8_192
    largest_body: int = 1_000_000
    too_large_page: bytes = b"<h1>Too large</h1>"
    # Responses are changed to those of a node that does not name refused topics or know `data_age_ms`.
    imitates_old_node: bool = False
    # The next request is refused by a rate limit that asks to wait this many milliseconds.
    retry_after: int = 0
    paths: list[str] = field(default_factory=list)
    refusals: int = 0


@contextmanager
def proxy(target: str, settings: Proxy) -> Iterator[Proxy]:
    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            # The client cancels the polls that it no longer needs.
            with suppress(OSError):
                status, body = self.forward(self.rfile.read(int(self.headers.get("Content-Length", 0))))
                self.send_response(status)
                self.send_header("Content-Length", str(len(body)))
                self.end_headers()
                self.wfile.write(body)

        def do_POST(self) -> None:
            self.do_GET()

        def forward(self, body: bytes) -> tuple[int, bytes]:
            if len(self.path) > settings.longest_url or len(body) > settings.largest_body:
                settings.refusals += 1
                return 413 if body else 414, settings.too_large_page
            if settings.retry_after:
                wait, settings.retry_after = settings.retry_after, 0
                return 429, b'{"code":"rate_limited","outcome":"not_placed","retry_after_ms":%d}' % wait
            if not self.path.startswith(f"{settings.base_path}/v1/"):
                return 404, b""
            path = self.path.removeprefix(settings.base_path)
            if settings.imitates_old_node and "data_age_ms" in path:
                return 400, b'{"code":"invalid_argument","advice":"give_up","field":"data_age_ms"}'
            settings.paths.append(path)
            headers = {name: value for name, value in self.headers.items() if name.lower() != "host"}
            node = HTTPConnection(target.removeprefix("http://"))
            try:
                node.request(self.command, path, body or None, headers)
                response = node.getresponse()
                status, content = response.status, response.read()
            finally:
                node.close()
            if settings.imitates_old_node and status >= 400:
                content = json.dumps({k: v for k, v in json.loads(content).items() if k != "topic"}).encode()
            return status, content

        def log_message(self, *_: object) -> None:
            """Keeps the output of failed tests short."""

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        settings.url = f"http://127.0.0.1:{server.server_port}{settings.base_path}"
        Thread(target=server.serve_forever, args=(0.02,), daemon=True).start()
        try:
            yield settings
        finally:
            server.shutdown()
