"""The scenarios. Each measures a load that the nodes can serve, and compares an overload with it."""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import closing
from dataclasses import replace
from functools import partial
from pathlib import Path
from time import monotonic as now
from typing import NamedTuple

from . import jobs, senders, shared
from .bystanders import Feed, QuietUser
from .cluster import SHARDS, Clients, Cluster, Run
from .credentials import RsaKey, token
from .flood import Flood
from .readers import SlowReaders
from .storm import Storm, Stormed, User, history
from .verdict import FAILOVER, GOODPUT, LAG, NEVER, QUIET, RESPONSE, STORM, Failed, Service, Verdict, counts, ms
from .wire import Address

PACED = 64  # So many users at a time keep the nodes busy, but do not overload them.
STORM_LIMIT = 35  # The seconds after which a storm is given up.
Size = tuple[int, int]  # The connections of a flood, and the messages in flight on each.


async def quiet_user(cluster: Cluster, addresses: list[Address]) -> QuietUser:
    quiet = cluster.stack.enter_context(closing(QuietUser(addresses)))
    await quiet.open()
    quiet.start()
    return quiet


def flood_of(cluster: Cluster, sender: type[senders.Sender], size: Size, seconds: float) -> Flood:
    options, (connections, messages) = cluster.options, size
    # Each node keeps a connection, so the smallest floods shrink by their messages.
    if connections == len(cluster.storage):
        messages = min(messages, options.scaled(messages))
    return Flood(sender, cluster.addresses(), options.scaled(connections), messages, seconds, options.many_tokens)


async def flood(sender: type[senders.Sender], full_size: Size, over_size: Size,
                cluster: Cluster, verdict: Verdict) -> None:
    await cluster.start(sender.settings)
    if sender is senders.Large:
        await cluster.fanfare("topic", "set", senders.PATTERN, "--max-payload", "1MiB", "--retain-bytes", "4MiB")
    else:
        await cluster.seed([{"topic": sender.topic_prefix + topic, "data": "x"} for topic in senders.TOPICS])
    feed = None
    if sender is senders.Poll:
        feed = cluster.stack.enter_context(closing(Feed(cluster.addresses(), senders.BUSY_TOPICS, copies=1, size=128)))
        feed.start()
    quiet = await quiet_user(cluster, cluster.addresses())
    full = await cluster.run(flood_of(cluster, sender, full_size, seconds=4))
    if not full.result.messages:
        raise Failed(f"no message succeeded at full load: errors {counts(full.result.errors)}")
    size = full_size if cluster.options.control else over_size
    clients = await cluster.prepare(flood_of(cluster, sender, size, seconds=8))
    before = await cluster.metrics()
    over = await clients.run()
    afterwards, growth, result = await quiet.after(over.ended), await cluster.growth(before), over.result

    ratio = result.per_second / full.result.per_second
    per_cpu = (result.messages / over.cpu_seconds) / (full.result.messages / full.cpu_seconds)
    verdict.check("goodput", ratio >= GOODPUT,
                  f"{'deliveries' if feed else 'acks'}/s {full.result.per_second:.0f} -> {result.per_second:.0f} "
                  f"({ratio:.2f}x; {per_cpu:.2f}x for each CPU second)")
    if sender is senders.Broadcast:
        result.errors["outcome_unknown"] = int(growth["edge_unknown_total"])
        result.errors["overloaded"] -= result.errors["outcome_unknown"]
    verdict.errors(result.errors)
    if feed:
        verdict.check("publisher", not feed.errors, f"the publisher's errors {counts(feed.errors)}")
    # A stream may be slowed down instead of refused, so its client waits for as long as its own queue takes.
    verdict.check("response time", sender.is_stream or result.p99 <= RESPONSE,
                  f"responses p50 {ms(result.p50)}, p99 {ms(result.p99)}, refusals p50 {ms(result.refusal_p50)}")
    normal = quiet.during(full.began, full.ended)
    verdict.quiet(normal, quiet.during(over.began, over.ended))
    verdict.elections(growth["elections_total"])
    verdict.recovery(normal, afterwards)
    verdict.note(over.cpu_shares)


class Paced(NamedTuple):
    """Users who have connected in small groups, and are still connected."""

    load: Storm
    clients: Clients[Stormed]
    run: Run[Stormed]
    quiet: QuietUser
    service: Service

    def storm(self, cluster: Cluster, allowed: float, spread: float = 0) -> Storm:
        """Returns the same users arriving at the quiet user's nodes, for long enough to show a near miss."""
        return replace(self.load, addresses=self.quiet.addresses, spread=spread,
                       at_once=PACED if cluster.options.control else len(self.load.users),
                       seconds=min(STORM_LIMIT, allowed * self.run.result.p95 + 8))

    def compare(self, verdict: Verdict, over: Run[Stormed], allowed: float) -> None:
        paced, p95 = self.run.result.p95, over.result.p95
        took = (f"{p95:.1f} s ({p95 / paced:.2f}x)" if p95 < NEVER
                else f"only {over.result.served} in {over.ended - over.began:.0f} s")
        verdict.check("catching up", p95 <= allowed * paced + FAILOVER,
                      f"95 % of {len(self.load.users)} users caught up in {paced:.1f} s -> {took}, "
                      f"on {self.run.cpu_seconds:.1f} -> {over.cpu_seconds:.1f} CPU seconds")


async def connect_paced(cluster: Cluster, key: RsaKey | None, first: list[Address], later: list[Address]) -> Paced:
    """Starts the cluster, and connects the users to `first`. The quiet user is on `later`."""
    users = [User(number, key) for number in range(cluster.options.scaled(4000, least=40))]
    await cluster.start({"FANFARE_HISTORY__BUDGET": "32MiB", "FANFARE_HISTORY__DISK": "2GiB"})
    await cluster.fanfare("topic", "set", "board.*", "--state", "shared")
    load = Storm(users, first, await cluster.seed(history(users)), PACED, STORM_LIMIT)
    quiet = await quiet_user(cluster, later)
    clients = await cluster.prepare(load)
    run = await clients.run(stay_connected=True)
    if run.result.p95 == NEVER:
        raise Failed(f"only {run.result.served} of {len(users)} users connected, {PACED} at a time; "
                     f"errors {counts(run.result.errors)}; {run.cpu_shares}")
    # The quiet user's last messages need time to arrive.
    await asyncio.sleep(0.3)
    return Paced(load, clients, run, quiet, quiet.during(run.began, run.ended))


async def node_dies(cluster: Cluster, verdict: Verdict, tls: bool = False) -> None:
    key = cluster.enable_tls_and_rsa() if tls else None
    victim, *survivors = cluster.storage
    paced = await connect_paced(cluster, key, cluster.addresses([victim]), cluster.addresses(survivors))
    clients = await cluster.prepare(paced.storm(cluster, STORM))
    orphans, before = await cluster.shards_led(victim), await cluster.metrics(*survivors)
    # An edge node would keep its users connected.
    await asyncio.gather(cluster.kill(victim), paced.clients.disconnect())
    over = await clients.run(stay_connected=True)
    began = over.began + FAILOVER
    ended = max(over.ended, began + 1)
    afterwards = await paced.quiet.after(ended)

    paced.compare(verdict, over, STORM)
    verdict.errors(over.result.errors)
    verdict.quiet(paced.service, paced.quiet.during(began, ended))
    verdict.elections((await cluster.growth(before, *survivors))["elections_total"] - orphans)
    verdict.recovery(paced.service, afterwards)
    verdict.note(over.cpu_shares)


async def outage(cluster: Cluster, verdict: Verdict) -> None:
    paced = await connect_paced(cluster, None, cluster.addresses(), cluster.addresses())
    paced.quiet.close()
    await cluster.kill(*cluster.running)
    await paced.clients.disconnect()
    # The backend gets half of the nodes' time.
    allowed = 2 * STORM
    # An EventSource tries every 1 to 3 s, however long the outage was.
    clients = await cluster.prepare(paced.storm(cluster, allowed, spread=2))
    await cluster.launch()
    await cluster.ready()
    quiet = await quiet_user(cluster, cluster.addresses())
    size = (3 if cluster.options.control else 30, 500)
    publishers = await cluster.prepare(flood_of(cluster, senders.Batch, size, seconds=paced.run.result.p95))
    before = await cluster.metrics()
    over, backend = await asyncio.gather(clients.run(stay_connected=True), publishers.run())
    afterwards = await quiet.after(max(over.ended, backend.ended))

    paced.compare(verdict, over, allowed)
    verdict.errors(over.result.errors + backend.result.errors)
    verdict.check("backend", backend.result.messages > 0, f"backend acks {backend.result.messages}")
    verdict.quiet(paced.service, quiet.during(over.began, over.ended))
    verdict.elections((await cluster.growth(before))["elections_total"])
    verdict.recovery(paced.service, afterwards)
    verdict.note(over.cpu_shares)


async def celebrity(cluster: Cluster, verdict: Verdict) -> None:
    await cluster.start()
    await cluster.fanfare("topic", "set", "star", "--retain-bytes", "64MiB", "--retain-count", "100000")
    quiet = await quiet_user(cluster, cluster.addresses())
    await asyncio.sleep(1.5)
    idle, count = quiet.during(0, now() - 0.3), cluster.options.scaled(100 if cluster.options.control else 3000)
    readers = SlowReaders(cluster.addresses(), count, "star", bytes_per_second=100_000, seconds=12)
    clients = await cluster.prepare(readers)
    feed = cluster.stack.enter_context(closing(Feed(cluster.addresses(), ["star"], copies=36, size=1000)))
    await feed.subscribe(token("fast", subscribe=["star"]))
    before = await cluster.metrics()
    feed.start(readers.seconds - 1)
    over = await clients.run()
    afterwards, growth, read = await quiet.after(over.ended), await cluster.growth(before), over.result

    verdict.check("slow readers", not read.disconnected and read.bytes_per_second > 0,
                  f"slow readers got {read.bytes_per_second / 1e6:.0f} MB/s in {growth['pages_total']:.0f} pages, "
                  f"{read.disconnected} disconnected")
    verdict.check("fast reader", feed.lag_p90() <= LAG, f"a fast reader's lag p90 {ms(feed.lag_p90())}")
    verdict.quiet(idle, quiet.during(over.began, over.ended))
    verdict.elections(growth["elections_total"])
    verdict.recovery(idle, afterwards)
    verdict.note(over.cpu_shares)


async def slow_disk(cluster: Cluster, verdict: Verdict) -> None:
    library = str(cluster.directory / "slow_sync.so")
    await cluster.command("cc", "-shared", "-fPIC", "-o", library, str(Path(__file__).with_name("slow_sync.c")))
    switches = {node: cluster.directory / f"{node.name}.slow" for node in cluster.storage}
    for node, switch in switches.items():
        node.settings |= {"LD_PRELOAD": library, "SLOW_WHILE": str(switch)}
    await cluster.start()
    quiet = await quiet_user(cluster, cluster.addresses())
    full = await cluster.run(flood_of(cluster, senders.Grpc, (9, 64), seconds=3))
    size = (9 if cluster.options.control else 60, 256)
    clients = await cluster.prepare(flood_of(cluster, senders.Grpc, size, seconds=6))
    # Leaders may be uneven after a start. The quiet user's median must belong to the healthy nodes.
    led = {node: await cluster.shards_led(node) for node in cluster.storage}
    slow = max((node for node in led if led[node] < 0.4 * SHARDS), key=lambda node: led[node])
    before, slow_before = await cluster.metrics(), await cluster.metrics(slow)
    switches[slow].touch()
    over = await clients.run()
    syncs = await cluster.growth(slow_before, slow)
    if not led[slow] or syncs["log_sync_seconds_sum"] <= 0.1 * syncs["log_sync_seconds_count"]:
        raise Failed("the slow node leads nothing, or its disk did not become slow")
    while True:
        await asyncio.sleep(0.5)
        if not (left := await cluster.shards_led(slow)) or now() > over.began + 25:
            break

    healthy, loaded = quiet.during(full.began, full.ended), quiet.during(over.began, over.ended)
    verdict.check("healthy shards", loaded.p50 <= QUIET * healthy.baseline < NEVER,
                  f"quiet p90 {ms(healthy.p90)} -> p50 {ms(loaded.p50)}, p90 {ms(loaded.p90)}")
    verdict.quiet_errors(loaded)
    verdict.note(f"acks/s {full.result.per_second:.0f} -> {over.result.per_second:.0f}")
    verdict.errors(over.result.errors)
    verdict.check("moving leaders", not left,
                  f"the slow node leads {left} of its {led[slow]} shards after {now() - over.began:.0f} s")
    verdict.elections((await cluster.growth(before))["elections_total"])
    verdict.note(over.cpu_shares)


class Scenario(NamedTuple):
    title: str
    run: Callable[[Cluster, Verdict], Awaitable[None]]
    nodes: int = 3


def flooding(title: str, sender: type[senders.Sender], full: Size, over: Size) -> Scenario:
    return Scenario(title.format(*(f"{number:,}" for number in over)), partial(flood, sender, full, over))


SCENARIOS = {
    "flood/http": flooding("{} HTTP connections publish 1 KiB", senders.Http, (192, 1), (6000, 1)),
    "flood/batch": flooding("{} HTTP connections publish batches of {}", senders.Batch, (3, 500), (90, 1000)),
    "flood/ws": flooding("{} WebSockets have {} publishes in flight each", senders.WebSocket, (9, 64), (600, 64)),
    "flood/grpc": flooding("{} gRPC streams have {} publishes in flight each", senders.Grpc, (9, 64), (150, 256)),
    "flood/broadcast": flooding("{} connections to the Centrifugo API broadcast to {} channels",
                                senders.Broadcast, (3, 500), (90, 1000)),
    "flood/pusher": flooding("{} connections to the Pusher API trigger batches of {} events",
                             senders.Pusher, (15, 100), (900, 100)),
    "flood/large": flooding("{} HTTP connections publish 1 MiB", senders.Large, (6, 1), (150, 1)),
    "flood/polls": flooding("{} long polls follow 20 topics with 10 messages a second each",
                            senders.Poll, (400, 1), (4000, 1)),
    "storm/node-dies": Scenario("a node is killed, and its 4,000 users return to the others", node_dies),
    "storm/tls": Scenario("the same with TLS and RS256 tokens", partial(node_dies, tls=True)),
    "storm/outage": Scenario("all nodes restart, and 4,000 users return beside 30 batch publishers", outage),
    "celebrity": Scenario("3,000 readers take 100 KB a second of a topic that carries 400", celebrity),
    "slow-disk": Scenario("one node's syncs take 300 ms, under a flood of 60 gRPC streams", slow_disk),
    "shared/proxy": Scenario("a backend shares nginx's connections with floods of another API key", shared.proxy),
    "shared/tenants": Scenario("a backend publishes beside another tenant's 2,000 busy users", shared.tenants),
    "shared/states": Scenario("a backend publishes while one user's 200 connections read 1 MB states", shared.states),
    "job/quarter-core": Scenario("256 callers never retry, on one node with a quarter of a core", jobs.quarter_core, 1),
    "job/cent": Scenario("eight workers send 50,000 notifications with cent.js to subscribed clients", jobs.cent),
}
