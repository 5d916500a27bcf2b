"""The scenarios in which each server runs as three nodes."""

import re
import statistics
import time
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from functools import partial
from typing import NamedTuple

from .nodes import Cluster, elections, metrics, start_fanfare, start_jetstream
from .processes import FAILURES, Result, Setup, cpu_seconds, resident_mib, run, run_tool
from .relay import ROUND_TRIP_US, SYNC_US

FANFARE, MANY_SHARDS, FEW_SHARDS = "fanfare", "fanfare, 64 shards", "fanfare, 3 shards"
ONE_SHARD = "fanfare, 1 shard"
JETSTREAM, JETSTREAM_SYNC, MANY_STREAMS = "JetStream", "JetStream, always syncing", "JetStream, 16 streams"
COLUMNS: dict[str, Callable[[ExitStack, Setup], Cluster]] = {
    FANFARE: start_fanfare,
    MANY_SHARDS: partial(start_fanfare, shards=64),
    FEW_SHARDS: partial(start_fanfare, shards=3),
    ONE_SHARD: partial(start_fanfare, shards=1),
    JETSTREAM: start_jetstream,
    MANY_STREAMS: partial(start_jetstream, streams=16),
    JETSTREAM_SYNC: partial(start_jetstream, sync=True),
}
NATS_COLUMNS = (JETSTREAM, MANY_STREAMS, JETSTREAM_SYNC)
SETTLE = 1  # seconds between the elections of a new cluster and its first clients
OVERLOAD_ROUNDS = 5
NEW_BEST = 1.2  # A smaller gain in throughput may be noise.
# Rows are merged early, and are small. So much of a node's files is replaced only once messages are merged, too.
MIN_MERGED = 0.25


class Scenario(NamedTuple):
    title: str
    arguments: str
    columns: tuple[str, ...] = (FANFARE,)
    subscriber: str = "fanfare-ws"
    publisher: str = "fanfare-grpc"
    # Whether it must not run on a cluster that earlier scenarios have used.
    new_cluster: bool = False
    has_two_cpus: bool = False
    has_delays: bool = False
    settings: tuple[str, ...] = ()

    def adapt(self, setup: Setup) -> Setup:
        return setup._replace(has_two_cpus=self.has_two_cpus, has_delays=self.has_delays, settings=self.settings)


THROUGHPUT, OVERLOAD, FAILOVER = "cluster-throughput", "cluster-overload", "cluster-failover"
BACKEND, LARGE, MANY_TOPICS = "cluster-backend", "cluster-large", "cluster-many-topics"
IDLE, CONNECTIONS, FANOUT = "cluster-idle", "cluster-connections", "cluster-fanout"
TWO_THREADS, SUSTAINED, CATCH_UP = "cluster-two-threads", "cluster-sustained", "cluster-wildcard"
TOPICS = "fanout --subs 1000 --topics 1000 --pubs 16"
WORKERS = "fanout --subs 1000 --topics 1000 --pubs 32 --window 32 --size 1024 --msgs 10000"
LARGE_MESSAGES = f"{TOPICS} --window 128 --size 16384"
# Scenarios run in this order, so that light loads do not pay for the snapshots of heavy ones.
SCENARIOS = {
    IDLE: Scenario("no clients: CPU of all nodes in a second; memory of a node", "--secs 5", (FANFARE, JETSTREAM)),
    "cluster-rate-200": Scenario("200 messages a second: CPU per message; p50, p99", f"{TOPICS} --rate 200 --msgs 1000",
                                 (FANFARE, JETSTREAM, JETSTREAM_SYNC), new_cluster=True),
    "cluster-rate-1000": Scenario("1,000 messages a second: CPU per message; p50, p99",
                                  f"{TOPICS} --rate 1000 --msgs 4000", (FANFARE, JETSTREAM)),
    "cluster-poll": Scenario("a short poll with nothing new: CPU per response", "poll --subs 64",
                             subscriber="fanfare-poll"),
    "cluster-longpoll": Scenario("1,000 long polls, 20 messages a second: CPU per response; p50, p99",
                                 "fanout --rate 20 --msgs 60", subscriber="fanfare-longpoll"),
    CONNECTIONS: Scenario("memory of an idle WebSocket connection, of 10,000", "idle --subs 10000", new_cluster=True),
    FANOUT: Scenario("deliveries a second: one topic to 1,000 subscribers, 32 in flight",
                     "fanout --subs 1000 --window 32 --secs 2"),
    BACKEND: Scenario("messages a second: 1 KiB, from 32 workers that each wait for their ack", WORKERS,
                      (FANFARE, ONE_SHARD, JETSTREAM, MANY_STREAMS), publisher="fanfare-http", new_cluster=True),
    TWO_THREADS: Scenario("messages a second: 32 workers, and two threads for each node", WORKERS,
                          (FANFARE, JETSTREAM), publisher="fanfare-http", new_cluster=True, has_two_cpus=True),
    LARGE: Scenario("messages a second: 16 KiB, 128 in flight", f"{LARGE_MESSAGES} --msgs 5000",
                    (FANFARE, JETSTREAM), new_cluster=True),
    # With the default budget, the first merge of messages would come after gigabytes.
    SUSTAINED: Scenario("messages a second: 16 KiB, through flushes and merges", f"{LARGE_MESSAGES} --msgs 20000",
                        (FANFARE, JETSTREAM), new_cluster=True, settings=("FANFARE_HISTORY__BUDGET=64MiB",)),
    MANY_TOPICS: Scenario("messages a second: 10,000 topics, 512 in flight",
                          "fanout --subs 10000 --topics 10000 --pubs 16 --window 512 --msgs 50000",
                          (FANFARE, JETSTREAM), new_cluster=True),
    THROUGHPUT: Scenario("messages a second, 512 in flight", f"{TOPICS} --window 512 --secs 5",
                         (FANFARE, MANY_SHARDS, FEW_SHARDS, JETSTREAM, JETSTREAM_SYNC), new_cluster=True),
    # A stream holds only 1,024 publishes without a response, so an open loop needs many streams. The load outlasts
    # the publish timeout of 5 s, so that a queue that only grows shows as refusals.
    OVERLOAD: Scenario("offered twice the best throughput: acks a second",
                       "overload --subs 1000 --topics 1000 --pubs 64 --secs 6"),
    # With fewer topics, each gets a message every 0.1 s, which is the resolution of the result.
    FAILOVER: Scenario("write pause after `kill -9` of a leader, p99",
                       "failover --subs 100 --topics 100 --pubs 16 --rate 1000 --secs 4", new_cluster=True),
    # These are the arguments of fanfare-measure, which starts a node of its own.
    CATCH_UP: Scenario("one node reads from files: CPU per message of a wildcard; by topic",
                       "pattern-catch-up --rounds 1", (ONE_SHARD,), new_cluster=True),
    # At this rate a message rarely waits for the sync of an earlier one, so its latency can approach the minimum.
    "delayed-rate-100": Scenario("with delays, 100 messages a second: p50, p99", f"{TOPICS} --rate 100 --msgs 500",
                                 (FANFARE, JETSTREAM, JETSTREAM_SYNC), new_cluster=True, has_delays=True),
    "delayed-rate-1000": Scenario("with delays, 1,000 messages a second: p50, p99", f"{TOPICS} --rate 1000 --msgs 4000",
                                  (FANFARE, JETSTREAM, JETSTREAM_SYNC), has_delays=True),
    "delayed-backend": Scenario("with delays, messages a second: 1 KiB, from 32 workers", f"{WORKERS} --secs 4",
                                (FANFARE, JETSTREAM, JETSTREAM_SYNC), publisher="fanfare-http", new_cluster=True,
                                has_delays=True),
    "delayed-throughput": Scenario("with delays, messages a second: 512 in flight", f"{TOPICS} --window 512 --secs 5",
                                   (FANFARE, JETSTREAM, JETSTREAM_SYNC), new_cluster=True, has_delays=True),
}
DELAYED = [name for name, scenario in SCENARIOS.items() if scenario.has_delays]


def groups() -> list[list[str]]:
    """Returns the scenarios, with those together that share a cluster."""
    found: list[list[str]] = []
    for name, scenario in SCENARIOS.items():
        if scenario.new_cluster or not found:
            found.append([])
        found[-1].append(name)
    return found


def measure(setup: Setup, column: str, scenarios: dict[str, str], repetition: int,
            settle: float = SETTLE) -> Iterator[tuple[str, Result | str]]:
    """Runs the scenarios on one new cluster of the column, each with these further options for the tool.

    Yields the result of each, or why it failed."""
    best = None
    with ExitStack() as stack:
        cluster = None
        for name, options in scenarios.items():
            try:
                if name == CATCH_UP:
                    yield name, catch_up(setup)
                    continue
                if cluster is None:
                    stack.close()
                    cluster = COLUMNS[column](stack, SCENARIOS[name].adapt(setup))
                    cluster.leaders()
                    time.sleep(settle)
                if name == IDLE:
                    result = idle(cluster, f"{SCENARIOS[name].arguments} {options}")
                else:
                    load = client(setup, cluster, column, name, repetition)
                    if cluster.relay:
                        result = cluster.relay.observe(partial(load, options))
                        check_delays(column, result)
                    else:
                        result = overload(cluster, load, best) if name == OVERLOAD else load(options)
                if name == SUSTAINED and column not in NATS_COLUMNS:
                    result |= flushes_and_merges(cluster)
            except FAILURES as why:
                cluster = None
                yield name, str(why)
                continue
            if name == THROUGHPUT:
                best = result["per_s"]
            yield name, result


def idle(cluster: Cluster, options: str) -> Result:
    """Measures nodes without clients. The tool counts CPU time in ticks of 10 ms, which are too coarse for that."""
    pids = [node.pid for node in cluster.nodes]
    began, before = time.monotonic(), sum(map(cpu_seconds, pids))
    time.sleep(int(re.findall(r"--secs (\d+)", options)[-1]))
    used = sum(map(cpu_seconds, pids)) - before
    return {"cpu_ms": 1000 * used / (time.monotonic() - began), "mib": statistics.mean(map(resident_mib, pids))}


def check_delays(column: str, result: Result) -> None:
    """Fails if the result shows that the nodes have bypassed the relay."""
    waits_for_sync = column == JETSTREAM_SYNC or column not in NATS_COLUMNS
    if waits_for_sync and not result["delayed_syncs"]:
        raise RuntimeError("no sync of the nodes has reached the relay")
    minimum = ROUND_TRIP_US + (SYNC_US if waits_for_sync else 0)
    if result["p50_us"] < minimum:
        raise RuntimeError(f"a delivery took {result['p50_us']:.0f} µs, but the delays alone take {minimum} µs")


def flushes_and_merges(cluster: Cluster) -> Result:
    """Fails unless every node has flushed and merged messages.

    Only a flush creates history files. This load stays within its retention, so only a merge replaces some."""
    merged = []
    for node in cluster.nodes:
        written, kept = (value / 2**20 for value in
                         metrics(node, "fanfare_history_written_bytes_total", "fanfare_history_disk_bytes"))
        if not kept:
            raise RuntimeError("a node has flushed nothing")
        if written - kept < MIN_MERGED * kept:
            raise RuntimeError(f"a node has merged too little: it wrote {written:.0f} MiB for files of {kept:.0f} MiB")
        merged.append(written - kept)
    return {"merged_mib": statistics.mean(merged)}


def client(setup: Setup, cluster: Cluster, column: str, name: str, repetition: int) -> Callable[[str], Result]:
    """Returns a function that runs the scenario's load, with further arguments for the tool."""
    scenario = SCENARIOS[name]
    pids = [node.pid for node in cluster.nodes]
    busiest = Counter(cluster.leaders()).most_common(1)[0][0]
    # Clients on a leader's node save a hop. They use that node in every third repetition, instead of by chance.
    choices = len(pids) - 1 if name == FAILOVER else len(pids)
    node = cluster.nodes[(busiest + 1 + repetition % choices) % len(pids)]
    subscriber, publisher = (
        ("nats-republished", "nats-js") if column in NATS_COLUMNS else (scenario.subscriber, scenario.publisher)
    )
    publish_port = node.subscribe_port if publisher == "fanfare-http" else node.publish_port
    arguments = (f"{scenario.arguments} --subscribe {subscriber}:{node.subscribe_port} "
                 f"--publish {publisher}:{publish_port}")
    if column not in NATS_COLUMNS:
        arguments += f" --ops {','.join(str(each.ops_port) for each in cluster.nodes)}"
    if name == FAILOVER:
        arguments += f" --kill {pids[busiest]}"
    return lambda more: run_tool(setup, f"{arguments} {more}", pids)


def catch_up(setup: Setup) -> Result:
    """Reads the same messages from files with a wildcard, and by topic."""
    output = run("env", f"FANFARE_BIN={setup.fanfare}", str(setup.measure), *SCENARIOS[CATCH_UP].arguments.split())
    found = re.search(r"([\d.]+) µs for each message by pattern, ([\d.]+) µs by topic", output)
    if not found:
        raise RuntimeError(f"fanfare-measure has printed no result: {output}")
    by_pattern, by_topic = map(float, found.groups())
    return {"cpu_us": by_pattern, "by_topic_us": by_topic, "of_by_topic": by_pattern / by_topic}


def overload(cluster: Cluster, load: Callable[[str], Result], best: float | None) -> Result:
    """Offers twice the best throughput.

    Long queues make larger batches, so this load can itself reach a higher throughput than any before. It is then
    repeated at twice that."""
    if best is None:
        raise RuntimeError(f"needs the result of {THROUGHPUT}")
    before = elections(cluster)
    for _ in range(OVERLOAD_ROUNDS):
        result = load(f"--rate {2 * best}")
        if result["per_s"] <= NEW_BEST * best:
            cluster.leaders()
            return result | {"best_per_s": best, "of_best": result["per_s"] / best,
                             "leaders_lost": elections(cluster) - before}
        best = result["per_s"]
    raise RuntimeError(f"throughput still grows with the load, at {best:.0f} messages a second")
