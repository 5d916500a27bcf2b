"""The scenarios in which each server runs as one node."""

from contextlib import ExitStack
from typing import NamedTuple

from .processes import Cell, Result, Setup, free_ports, run, run_tool, server, temporary_directory, write_config


class Server(NamedTuple):
    """{dir}, {port} to {port4}, {fanfare}, {nats} and {tool} are filled in, in its file of tests/peers/servers too."""

    command: str
    file: str = ""
    ports: int = 1
    prepare: tuple[str, ...] = ()
    packages: str = ""  # as .ci/install takes them


NODE = Server("{fanfare} serve --single-node --config {dir}/fanfare.toml", "fanfare.toml", 4,
              ("{fanfare} health --wait 15s --ops http://127.0.0.1:{port4}",))
IN_MEMORY = "{fanfare} topic set > --class ephemeral --grpc http://127.0.0.1:{port2}"
SERVERS = {
    "fanfare": NODE,
    "ephemeral": NODE._replace(prepare=(*NODE.prepare, IN_MEMORY)),
    "nchan": Server("nginx -p {dir} -c {dir}/nginx.conf", "nginx.conf",
                    packages="nginx:nginx-light ngx_nchan_module.so:libnginx-mod-nchan"),
    "nats": Server("{nats} -c {dir}/nats.conf", "nats.conf", 2),
    "redis": Server("redis-server {dir}/redis.conf", "redis.conf", packages="redis-server"),
    "raw": Server("{tool} raw-server --port {port}"),
}
COLUMNS = ["fanfare", "Nchan", "NATS, WebSocket", "NATS, TCP", "JetStream", "Redis", "only `send`"]

# A cell: server, what subscribes, what publishes. Those two connect to {port}, or to {port2}:
SECOND_PORT = ("fanfare-grpc", "nats-ws")
NCHAN = {"Nchan": "nchan nchan-ws nchan"}
OTHERS = {"NATS, WebSocket": "nats nats-ws nats", "NATS, TCP": "nats nats nats", "Redis": "redis redis redis",
          "only `send`": "raw raw raw"}
JETSTREAM = {"JetStream": "nats nats-js nats-js"}
WEBSOCKET = {"fanfare": "fanfare fanfare-ws fanfare-http"} | NCHAN | OTHERS
SSE = {"fanfare": "fanfare fanfare-sse fanfare-http", "Nchan": "nchan nchan-sse nchan"}
TOPICS = "fanout --topics 1000 --msgs 100000 --window 256 --pubs 16"
FANOUT = "fanout --window 32 --pubs 4"

# Name: what the table says, arguments of the tool, cells by column.
SCENARIOS: dict[str, tuple[str, str, dict[str, str]]] = {
    "topics-1000": ("1,000 topics with one subscriber each, in memory", TOPICS,
                    {"fanfare": "ephemeral fanfare-ws fanfare-grpc"} | OTHERS),
    "topics-1000-http": ("1,000 topics, in memory, published over HTTP", TOPICS,
                         {"fanfare": "ephemeral fanfare-ws fanfare-http"} | NCHAN),
    "topics-1000-durable": ("1,000 topics, on disk", TOPICS,
                            {"fanfare": "fanfare fanfare-ws fanfare-grpc"} | JETSTREAM),
    "topics-1000-durable-http": ("1,000 topics, on disk, published over HTTP", TOPICS,
                                 {"fanfare": "fanfare fanfare-ws fanfare-http"}),
    "fanout-1000": ("one topic to 1,000 subscribers over WebSocket", f"{FANOUT} --msgs 1000", WEBSOCKET),
    "fanout-1000-sse": ("one topic to 1,000 subscribers over SSE", f"{FANOUT} --msgs 1000", SSE),
    "fanout-5000": ("one topic to 5,000 subscribers over WebSocket", f"{FANOUT} --subs 5000 --msgs 200", WEBSOCKET),
    "lockstep-1000": ("the same to 1,000, one message at a time", "fanout --window 1 --msgs 500", WEBSOCKET),
    "rate-1000": ("the same to 1,000, 20 messages a second; p50, p99", "fanout --rate 20 --msgs 100",
                  WEBSOCKET | JETSTREAM),
    "longpoll-1000": ("1,000 long polls, 20 messages a second; p50, p99", "fanout --rate 20 --msgs 100",
                      {"fanfare": "fanfare fanfare-longpoll fanfare-http", "Nchan": "nchan nchan-longpoll nchan"}),
    "poll-64": ("a short poll with nothing new", "poll --subs 64",
                {"fanfare": "fanfare fanfare-poll fanfare-http", "Nchan": "nchan nchan-poll nchan"}),
    "resume-1000": ("1,000 return over WebSocket, to 100 missed messages each; time", "resume --msgs 100",
                    {"fanfare": WEBSOCKET["fanfare"], "Nchan": "nchan nchan-ws-ids nchan"} | JETSTREAM),
    "resume-1000-sse": ("1,000 return over SSE, to 100 missed messages each; time", "resume --msgs 100", SSE),
    "accept-10000": ("accepting a WebSocket connection and subscribing it", "accept --subs 10000",
                     {"fanfare": WEBSOCKET["fanfare"]} | NCHAN),
    "idle-10000": ("memory of an idle WebSocket connection, of 10,000", "idle --subs 10000", WEBSOCKET),
    "idle-10000-sse": ("memory of an idle SSE connection, of 10,000", "idle --subs 10000", SSE),
}


def kind_of(cell: Cell) -> str:
    """Returns the key in SERVERS of the cell's server."""
    return SCENARIOS[cell[0]][2][cell[1]].split()[0]


def measure(setup: Setup, cell: Cell) -> Result:
    """Starts the server of a cell, measures it and stops it."""
    _, arguments, cells = SCENARIOS[cell[0]]
    kind, subscriber, publisher = cells[cell[1]].split()
    chosen = SERVERS[kind]
    with ExitStack() as stack:
        directory = temporary_directory(stack)
        ports = free_ports(chosen.ports)
        values = {"fanfare": setup.fanfare, "nats": setup.nats, "tool": setup.tool, "dir": str(directory)}
        values |= {f"port{at + 1}" if at else "port": str(port) for at, port in enumerate(ports)}

        def words(command: str) -> list[str]:
            return [word.format(**values) for word in command.split()]

        if chosen.file:
            write_config(chosen.file, directory, values)
        pid = stack.enter_context(server(setup, words(chosen.command), directory, ports))
        for command in chosen.prepare:
            run(*words(command))
        to = [f"{driver}:{ports[1 if driver in SECOND_PORT else 0]}" for driver in (subscriber, publisher)]
        return run_tool(setup, f"{arguments} --subscribe {to[0]} --publish {to[1]}", [pid])
