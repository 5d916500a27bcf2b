"""The scenarios of bulk jobs, whose callers wait for each response and never retry. Every error loses messages."""

from dataclasses import replace
from pathlib import Path
from time import monotonic as now

from . import senders
from .cluster import BATCH_LINES, Cluster
from .credentials import DIALECT_SECRET
from .flood import Flood
from .shared import create_topics, quiet_backend
from .throttle import throttle
from .verdict import Failed, Verdict, counts, ms

CALLERS = 256
ROUND = 0.6 * 5  # The seconds that one request of each caller takes, as a share of the publish timeout.
SECONDS = 3 * ROUND  # The length of a job, in which the queue is never empty.
TRIAL_CALLERS, TRIAL_SIZE = 8, 50  # These keep the node busy while its rate is measured, but do not overload it.
# The kinds of requests, and the most messages of one.
KINDS: dict[str, tuple[type[senders.Sender], int]] = {
    "publishes": (senders.Http, 1),
    "batches": (senders.Batch, BATCH_LINES),
    "broadcasts": (senders.Broadcast, len(senders.TOPICS)),
    "triggers": (senders.Pusher, 100),
}
API_KEY = "the-api-key-of-this-test"


async def sized(cluster: Cluster, trial: Flood, most: int) -> Flood:
    """Measures the rate of a few callers, and returns a job whose callers need `ROUND` for one request each."""
    measured = (await cluster.run(trial)).result
    if not measured.messages:
        raise Failed(f"no message succeeded at full load: errors {counts(measured.errors)}")
    messages = int(measured.per_second * ROUND)
    # A very slow node cannot serve even one message of each caller in that time.
    callers = max(1, min(cluster.options.scaled(CALLERS), messages))
    job = replace(trial, connections=callers, size=max(1, min(most, messages // callers)), seconds=SECONDS)
    return replace(trial, seconds=SECONDS) if cluster.options.control else job


async def quarter_core(cluster: Cluster, verdict: Verdict) -> None:
    await cluster.start(senders.Broadcast.settings | senders.Pusher.settings)
    await create_topics(cluster)
    await create_topics(cluster, senders.Pusher.topic_prefix)
    key = await cluster.create_key("job", senders.PATTERN)
    verdict.note(f"throttled by {throttle(cluster)}")
    quiet, idle = await quiet_backend(cluster, cluster.addresses())
    before = await cluster.metrics()
    for name, (sender, most) in KINDS.items():
        trial = Flood(sender, cluster.addresses(), TRIAL_CALLERS, min(most, TRIAL_SIZE), seconds=3,
                      many_tokens=False, key=key, backs_off=False)
        job = await sized(cluster, trial, most)
        over = await cluster.run(job)
        stored, lost = over.result.messages, over.result.errors
        verdict.check(f"lost {name}", stored > 0 and not +lost,
                      f"{job.connections} callers with {name} of {job.size} stored {stored}, lost {counts(lost)}, "
                      f"responses p50 {ms(over.result.p50)}, p99 {ms(over.result.p99)}")
        verdict.quiet(idle, await quiet.observe(over.began, over.ended))
        verdict.note(over.cpu_shares)
    verdict.elections((await cluster.growth(before))["elections_total"])


async def cent(cluster: Cluster, verdict: Verdict) -> None:
    credentials = {"FANFARE_CENTRIFUGO__SECRET": DIALECT_SECRET, "FANFARE_CENTRIFUGO__API_KEY": API_KEY}
    await cluster.start(senders.Broadcast.settings | credentials | {"FANFARE_AUTH__USER__SUBSCRIBE": "job.>"})
    quiet, idle = await quiet_backend(cluster, cluster.addresses())
    before, began = await cluster.metrics(), now()
    url = (cluster.edges or cluster.storage)[0].url()
    workers = 1 if cluster.options.control else 8
    done = await cluster.execute("node", str(Path(__file__).with_name("cent.mjs")), url, f"--workers={workers}",
                                 f"--broadcasts={cluster.options.scaled(50, least=workers)}", **credentials)
    verdict.check("lost notifications", not done.returncode, done.stdout or done.stderr[-300:])
    verdict.quiet(idle, await quiet.observe(began, now()))
    verdict.elections((await cluster.growth(before))["elections_total"])
