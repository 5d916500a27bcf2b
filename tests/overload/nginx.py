"""nginx in front of the nodes, with the configuration of deploy/nginx, but without TLS, gRPC and an access log."""

import asyncio
import os
import re
import shutil
from pathlib import Path

from launcher.ports import reserve_ports
from launcher.process import Process

from .cluster import Cluster
from .credentials import ADMIN
from .verdict import Failed
from .wire import HOST, Address, ask, get

SHIPPED = Path(__file__).parents[2] / "deploy/nginx/fanfare.conf"
NGINX_HOST = "127.0.0.2"  # nginx connects from here, so that the nodes can trust it without trusting its clients.
CONNECTIONS = 10_000  # Each connection of a flood needs another one to a node.


def adapted(port: int, nodes: list[Address]) -> str:
    def servers(found: re.Match[str]) -> str:
        return "".join(f"    server {HOST}:{node.port}{found[1]}\n" for node in nodes)

    text = SHIPPED.read_text()
    for pattern, replacement in ((r"(?s)upstream fanfare_grpc \{.*?\}", ""),
                                 (r"(?s)# gRPC for backends.*", ""),
                                 (r"(?:    server n\d:8080(.*)\n)+", servers),
                                 (r"(?m)^    listen 443 .*", f"listen {HOST}:{port} backlog={CONNECTIONS};"),
                                 (r"ssl_certificate.*", ""),
                                 (r"access_log .*", "")):
        text, count = re.subn(pattern, replacement, text)
        if not count:
            raise Failed(f"{SHIPPED.name} no longer has {pattern}")
    return text


async def start_nginx(cluster: Cluster) -> Address:
    """Runs nginx on the clients' CPU until the scenario ends."""
    directory, address = cluster.directory, Address(reserve_ports(cluster.stack, 1)[0])
    paths = "".join(f"{kind}_temp_path {kind};" for kind in ("proxy", "client_body", "fastcgi", "uwsgi", "scgi"))
    (directory / "nginx.conf").write_text(
        f"daemon off; master_process off; pid nginx.pid; events {{ worker_connections {CONNECTIONS}; }}\n"
        f"http {{ {paths} access_log off; proxy_bind {NGINX_HOST};\n{adapted(address.port, cluster.addresses())}}}\n")
    program = shutil.which("nginx", path=f"{os.environ['PATH']}:/usr/sbin") or "nginx"
    process = Process(cluster.stack, [program, "-e", "stderr", "-p", str(directory), "-c", "nginx.conf"],
                      cluster.logs / "nginx.log")
    while (await ask(address, get("/v1/ready", ADMIN))).status != 200:
        process.check_running()
        await asyncio.sleep(0.1)
    return address
