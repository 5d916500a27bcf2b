"""Starts the nodes of fanfare or of NATS JetStream, all on the same CPUs."""

import http.client
import json
import socket
import time
from collections.abc import Callable
from contextlib import ExitStack, closing
from functools import partial
from typing import Any, NamedTuple

from launcher.nodes import plan_nodes
from launcher.ports import reserve_ports

from .processes import SECRET, TOOL, Setup, run, server, starter, temporary_directory, write_config
from .relay import Relay, start_relay

NAMES = ("n0", "n1", "n2")
ELECTION_TIMEOUT = 60  # seconds
DIVIDED_TOPICS = 1000  # A load on several streams has at most this many topics.


class Node(NamedTuple):
    pid: int
    subscribe_port: int
    publish_port: int
    ops_port: int | None = None
    restart: Callable[[], int] | None = None  # starts it again once it is dead


class Cluster(NamedTuple):
    nodes: list[Node]
    # Waits until every shard or stream has a leader, and returns the index of each leader's node.
    leaders: Callable[[], list[int]]
    relay: Relay | None = None


def wait_for[T](what: str, attempt: Callable[[], T | None]) -> T:
    deadline = time.monotonic() + ELECTION_TIMEOUT
    while (result := attempt()) is None:
        if time.monotonic() > deadline:
            raise RuntimeError(f"timed out waiting for {what}")
        time.sleep(0.2)
    return result


def start_fanfare(stack: ExitStack, setup: Setup, shards: int | None = None, count: int = len(NAMES),
                  tokens: bool = False) -> Cluster:
    """Starts a cluster with default settings, apart from a timeout. It stops when the stack is closed."""
    flags = ([] if tokens else ["--insecure-open"]) + (["--single-node"] if count == 1 else [])
    secret = [f"FANFARE_AUTH__SECRET={SECRET}"] if tokens else []
    admin = {"FANFARE_TOKEN": run(setup.tool, "admin-token").strip()} if tokens else {}
    planned = plan_nodes(stack, "peers", NAMES[:count], flags=flags, program=setup.fanfare)
    relay = start_relay(stack, setup, [node.ports["peer"] for node in planned]) if setup.has_delays else None
    nodes = []
    for at, node in enumerate(planned):
        # A publisher connects long before its first request.
        variables = ["FANFARE_EDGE__HEADER_TIMEOUT=60s", *secret, *setup.settings]
        if relay:
            addresses = [f"127.0.0.1:{port}" for port in relay.ports]
            variables.append(f"FANFARE_PEER__ADVERTISE={addresses[at]}")
            node.flags = [f"--seeds={','.join(addresses)}" if flag.startswith("--seeds=") else flag
                          for flag in node.flags]
        command = [*(relay.wrapper if relay else []), "env", *variables, node.program, *node.arguments()]
        # All compared servers are started by `server`, so that the system schedules them alike.
        start = starter(stack, setup, command, temporary_directory(stack), [node.ports["ops"]])
        nodes.append(Node(start(), node.ports["edge"], node.ports["grpc"], node.ports["ops"], start))
    if count > 1:
        planned[0].init(shards, wait=ELECTION_TIMEOUT)
    for node in planned:
        node.run("health", f"--wait={ELECTION_TIMEOUT}s")

    def leaders() -> list[int] | None:
        status = json.loads(planned[0].run("cluster", "status", "--json", **admin))
        if any(shard["leader"] is None for shard in status["shards"]):
            return None
        index = {node["id"]: NAMES.index(node["name"]) for node in status["nodes"]}
        return [index[shard["leader"]] for shard in status["shards"]]

    return Cluster(nodes, lambda: wait_for("a leader of every shard", leaders), relay)


def metrics(node: Node, *names: str) -> list[float]:
    """Returns these metrics of a node of fanfare."""
    with closing(http.client.HTTPConnection("127.0.0.1", node.ops_port, timeout=10)) as connection:
        connection.request("GET", "/metrics")
        values = dict(line.partition(" ")[::2] for line in connection.getresponse().read().decode().splitlines())
    if missing := [name for name in names if name not in values]:
        raise RuntimeError(f"a node has no metric {missing[0]}")
    return [float(values[name]) for name in names]


def elections(cluster: Cluster) -> int:
    """Returns how often a group of a fanfare cluster has lost its leader and elected one.

    Comparing leaders would also count the transfers by which a new cluster balances them."""
    return sum(int(metrics(node, "fanfare_elections_total")[0]) for node in cluster.nodes)


def start_jetstream(stack: ExitStack, setup: Setup, sync: bool = False, streams: int = 1) -> Cluster:
    """Starts a cluster whose streams have three replicas. It stops when the stack is closed."""
    ports = reserve_ports(stack, 2 * len(NAMES))
    client, route = ports[0::2], ports[1::2]
    relay = start_relay(stack, setup, route) if setup.has_delays else None
    routes = ", ".join(f"nats://127.0.0.1:{port}" for port in (relay.ports if relay else route))
    nodes = []
    for at, name in enumerate(NAMES):
        directory = temporary_directory(stack)
        config = write_config("nats-cluster.conf", directory, {
            "name": name, "dir": str(directory), "port": str(client[at]), "port2": str(route[at]),
            "routes": routes, "sync": "sync_interval: always" if sync else "",
            "advertise": f"advertise: 127.0.0.1:{relay.ports[at]}" if relay else "",
        })
        command = [*(relay.wrapper if relay else []), setup.nats, "-c", str(config)]
        pid = stack.enter_context(server(setup, command, directory, [client[at]]))
        nodes.append(Node(pid, client[at], client[at]))

    def leader(config: dict[str, Any]) -> int | None:
        # Creating a stream is idempotent, and the response names its leader.
        response = nats_request(client[0], f"$JS.API.STREAM.CREATE.{config['name']}", json.dumps(config))
        name = response.get("cluster", {}).get("leader")
        return NAMES.index(name) if name else None

    return Cluster(nodes, lambda: [wait_for(f"a leader of the stream {config['name']}", partial(leader, config))
                                   for config in stream_configs(streams)], relay)


def stream_configs(count: int) -> list[dict[str, Any]]:
    """Divides the topics among streams. The first keeps its name, or the tool would try to create that stream."""
    config = json.loads((TOOL / "servers/nats-stream.json").read_text())
    if count == 1:
        return [config]
    return [config | {"name": f"{config['name']}{at or ''}",
                      "subjects": [f"bench.t{topic}" for topic in range(at, DIVIDED_TOPICS, count)]}
            for at in range(count)]


def nats_request(port: int, subject: str, body: str) -> dict[str, Any]:
    """Returns the response, or an empty one if none arrives, as happens while JetStream has no leader."""
    with socket.create_connection(("127.0.0.1", port), 1) as connection, connection.makefile("rb") as lines:
        request = f'CONNECT {{"verbose":false}}\r\nSUB reply 1\r\nPUB {subject} reply {len(body)}\r\n{body}\r\n'
        connection.sendall(request.encode())
        try:
            for line in lines:
                if line.startswith(b"MSG "):
                    return dict(json.loads(lines.read(int(line.split()[-1]))))
        except TimeoutError:
            pass
    return {}
