"""Installs the libraries, and runs the conformance tests and the stories for all of them at once."""

import argparse
import asyncio
import os
import shlex
import signal
import traceback
from collections.abc import Awaitable
from contextlib import AsyncExitStack
from pathlib import Path
from tempfile import TemporaryDirectory
from time import monotonic

from overload.cluster import SHARDS, Cluster, Options

from . import routes, stories, timeouts, workers
from .driver import TIMEOUT, Driver
from .projects import LANGUAGES, Project
from .proxy import Proxy
from .stage import Stage

STORIES = [*stories.STORIES, *timeouts.STORIES, *routes.STORIES, *workers.STORIES]
ONLY = os.environ.get("ONLY", "")
BEGAN = monotonic()


async def check(project: Project, title: str, test: Awaitable[str | None], app: Driver | None = None) -> bool:
    try:
        summary = await test
    except Exception:
        log = "".join(app.log) if app else ""
        print(f"FAILED {project.name}: {title}\n{traceback.format_exc()}{log}", flush=True)
        return False
    print(f"ok {monotonic() - BEGAN:4.0f} s  {project.name}: {title}{f': {summary}' if summary else ''}", flush=True)
    return True


async def conform(project: Project, tool: str, *flags: str) -> str:
    output = await project.run(shlex.join([tool, "--basic", "--driver", project.language.driver, *flags]))
    return next(line for line in output.splitlines() if " passed in " in line or " cuts in " in line)


async def prepare(project: Project, tool: str, reconnects: int) -> bool:
    torture = [f"--reconnects={reconnects}", "--rate=30"]  # Five clusters run at once.
    return (await check(project, "installed", project.install())
            and (ONLY not in "transcripts"
                 or await check(project, "transcripts", conform(project, tool, "--once", "--at-once", "2")))
            and (not reconnects or ONLY not in "torture"
                 or await check(project, "torture", conform(project, tool, *torture))))


async def set_stage(project: Project, cluster: Cluster) -> Stage:
    assert cluster.certificate
    await project.trust(cluster.certificate)
    proxy = Proxy(cluster)
    await proxy.open()
    process = await cluster.stack.enter_async_context(project.start(project.language.driver))
    return Stage(project, cluster, proxy, Driver(process))


async def tell_stories(stage: Stage) -> bool:
    passed = True
    for story in (story for story in STORIES if ONLY in story.__name__):
        await stage.connect()
        passed &= await check(stage.project, story.__name__.replace("_", " "), story(stage), stage.app)
        stage.proxy.faults.clear()
    return passed


async def publish_many(stage: Stage, count: int, kills: asyncio.Barrier) -> None:
    await stage.connect()
    story = stories.messages_arrive_once_and_in_order(stage, count, kills)
    assert await check(stage.project, "faults", story, stage.app)


async def freeze_a_node(cluster: Cluster, stages: list[Stage]) -> bool:
    """Has new clients of each language publish, once the other nodes lead all shards."""
    frozen, *others = cluster.storage
    async with AsyncExitStack() as stack:
        servers = await asyncio.gather(*(timeouts.start_web_servers(stage, stack) for stage in stages))
        cluster.running[frozen].send_signal(signal.SIGSTOP)
        stack.callback(cluster.running[frozen].send_signal, signal.SIGCONT)
        async with asyncio.timeout(TIMEOUT):
            while await cluster.shards_led(*others) < SHARDS:
                cluster.check_running()
                await asyncio.sleep(0.2)
        return all(await asyncio.gather(*(
            check(each[0].project, "a frozen node", timeouts.new_clients_publish(each)) for each in servers)))


async def kill_each_node(cluster: Cluster, kills: asyncio.Barrier) -> None:
    for node in cluster.storage:
        await kills.wait()
        await cluster.kill(node)
        await cluster.launch(node)


async def main(args: argparse.Namespace) -> bool:
    async with AsyncExitStack() as stack:
        scratch = Path(stack.enter_context(TemporaryDirectory(prefix="languages-")))
        projects = [Project(language, scratch) for language in LANGUAGES if language.name in args.names]
        if not all(await asyncio.gather(*(prepare(project, args.conform, args.reconnects) for project in projects))):
            return False
        if ONLY in ("installed", "transcripts", "torture"):
            return True
        options = Options(os.environ["FANFARE_BIN"], sorted(os.sched_getaffinity(0)), scale=1, edge=False,
                          many_tokens=False, control=False, settings={})
        cluster = Cluster(stack, options, size=3, logs=None)
        cluster.enable_tls_and_rsa()
        await cluster.start(stories.SETTINGS)
        for pattern, rule in stories.RULES.items():
            await cluster.fanfare("topic", "set", pattern, *rule.split())
        stages = [await set_stage(project, cluster) for project in projects]
        passed = all(await asyncio.gather(*map(tell_stories, stages)))
        if ONLY in "frozen":
            passed &= await freeze_a_node(cluster, stages)
        if ONLY not in "faults":
            return passed
        kills = asyncio.Barrier(len(stages) + 1)
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(kill_each_node(cluster, kills))
            for stage in stages:
                tasks.create_task(publish_many(stage, args.messages, kills))
        return passed


parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("names", nargs="+", choices=[language.name for language in LANGUAGES])
parser.add_argument("--conform", required=True, help="the path of fanfare-conform")
parser.add_argument("--messages", type=int, default=300)
parser.add_argument("--reconnects", type=int, default=0)
signal.signal(signal.SIGTERM, signal.default_int_handler)  # The processes of the test must end with it.
raise SystemExit(0 if asyncio.run(main(parser.parse_args())) else 1)
