"""The scenarios in which a quiet backend shares the nodes with a heavy load. Each compares with idle nodes."""

from contextlib import closing
from time import monotonic as now

from . import senders
from .bystanders import Newcomers, QuietBackend, QuietUser
from .cluster import Cluster, Run
from .flood import Flood, Flooded
from .nginx import NGINX_HOST, start_nginx
from .verdict import Service, Verdict
from .wire import Address

IDLE = 2  # The seconds for which the idle nodes are measured.
SECONDS = 10  # The length of a load.
VALUES, VALUE_BYTES = 16, 62_500  # A state has 1 MB, and a value fits into the default `max_payload`.


async def quiet_backend(cluster: Cluster, addresses: list[Address],
                        per_second: int = QuietUser.per_second) -> tuple[QuietBackend, Service]:
    """Starts the backend, and returns it with its service on the idle nodes."""
    key = await cluster.create_key("quiet", "t.quiet.>")
    quiet = cluster.stack.enter_context(closing(QuietBackend(addresses, key, per_second)))
    # Creating a topic is slower than publishing to it, which would raise the figure of the idle nodes.
    await cluster.seed([{"topic": topic, "data": "x"} for topic in quiet.topics])
    await quiet.open()
    quiet.start()
    return quiet, await quiet.observe(now(), now() + IDLE)


async def create_topics(cluster: Cluster, prefix: str = "") -> None:
    await cluster.seed([{"topic": prefix + topic, "data": "x"} for topic in senders.TOPICS])


def connections(cluster: Cluster, count: int) -> int:
    return 3 if cluster.options.control else cluster.options.scaled(count)


async def beside(cluster: Cluster, verdict: Verdict, load: Flood, quiet: QuietBackend, idle: Service,
                 name: str) -> Run[Flooded]:
    """Runs the load, which must make progress too, and checks the service of the backend."""
    clients = await cluster.prepare(load)
    before = await cluster.metrics()
    over = await clients.run()
    verdict.check("load", over.result.messages > 0, f"{name}/s {over.result.per_second:.0f}")
    verdict.errors(over.result.errors)
    verdict.quiet(idle, await quiet.observe(over.began, over.ended))
    verdict.elections((await cluster.growth(before))["elections_total"])
    verdict.note(over.cpu_shares)
    return over


async def proxy(cluster: Cluster, verdict: Verdict) -> None:
    await cluster.start({"FANFARE_EDGE__TRUSTED_PROXIES": f"{NGINX_HOST}/32"})
    await create_topics(cluster)
    addresses, key = [await start_nginx(cluster)], await cluster.create_key("bulk", senders.PATTERN)
    quiet, idle = await quiet_backend(cluster, addresses)
    # Batches fill the queue with few requests. Single publishes also exceed the limit of the backend's address.
    for name, sender, count, size in (("batched", senders.Batch, 90, 1000), ("single", senders.Http, 1500, 1)):
        load = Flood(sender, addresses, connections(cluster, count), size, SECONDS, many_tokens=False, key=key)
        await beside(cluster, verdict, load, quiet, idle, f"{name} acks")


async def tenants(cluster: Cluster, verdict: Verdict) -> None:
    await cluster.start()
    await cluster.fanfare("quota", "set", "t.*.>")
    await create_topics(cluster)
    quiet, idle = await quiet_backend(cluster, cluster.addresses(), cluster.options.scaled(200, least=20))
    load = Flood(senders.WebSocket, cluster.addresses(), connections(cluster, 2000), 16, SECONDS, many_tokens=True)
    await beside(cluster, verdict, load, quiet, idle, "the users' acks")


async def states(cluster: Cluster, verdict: Verdict) -> None:
    await cluster.start()
    await cluster.fanfare("topic", "set", senders.PATTERN, "--state", "shared", "--retain-count", "1")
    for topic in senders.STATE_TOPICS:
        await cluster.seed([{"topic": topic, "set": f"part{n}", "data": "x" * VALUE_BYTES} for n in range(VALUES)])
    newcomers = cluster.stack.enter_context(closing(Newcomers(cluster.addresses())))
    quiet, idle = await quiet_backend(cluster, cluster.addresses())
    newcomers.start()
    welcome = await newcomers.observe(now(), now() + IDLE)
    load = Flood(senders.State, cluster.addresses(), connections(cluster, 200), 1, SECONDS, many_tokens=False)
    over = await beside(cluster, verdict, load, quiet, idle, "states")
    verdict.quiet(welcome, await newcomers.observe(over.began, over.ended), "newcomers'")
