"""Starts Centrifugo with a configuration, and fanfare with what the import makes of it."""

import asyncio
import json
import os
import socket
from asyncio.subprocess import DEVNULL, PIPE, Process
from collections.abc import Iterator
from contextlib import AsyncExitStack, suppress
from pathlib import Path

from aiohttp import ClientConnectionError, ClientSession

from .configuration import API_KEY, HOST, Configuration, Object

# No server outlives this program, even if it is killed.
AS_DEPENDANT = ("setpriv", "--pdeathsig", "KILL")
START_TIMEOUT = 120


def free_ports() -> Iterator[int]:
    # These are below the ephemeral ports, one of which a client could take before the server starts.
    for port in range(25000, 27000):
        try:
            socket.create_server((HOST, port)).close()
        except OSError:
            continue
        yield port


async def kill(process: Process) -> None:
    with suppress(ProcessLookupError):
        process.kill()
    await process.wait()


class Servers:
    """Closing the stack ends the processes."""

    def __init__(self, stack: AsyncExitStack, http: ClientSession, directory: Path, config: Configuration) -> None:
        self.stack, self.http, self.directory, self.config = stack, http, directory, config
        # Any other variable could override a configuration.
        self.env = {"PATH": os.environ["PATH"]}
        directory.mkdir(parents=True)
        (directory / "centrifugo.json").write_text(json.dumps(config.file, indent=2))

    async def start_centrifugo(self) -> str:
        url = f"http://{HOST}:{self.config.file['http_server']['port']}"
        await self.serve("centrifugo", url, os.environ["CENTRIFUGO_BIN"], "--config", "centrifugo.json")
        return url

    async def convert(self) -> list[Object]:
        """Imports the configuration, and returns the notes of the report."""
        output = await self.fanfare("config", "import", "centrifugo", "centrifugo.json", "--out", ".", "--json")
        return list(json.loads(output)["notes"])

    async def start_fanfare(self, ports: Iterator[int]) -> str:
        listeners = {name: f"{HOST}:{next(ports)}" for name in ("edge", "grpc", "peer", "ops")}
        url, grpc, _, ops = (f"http://{address}" for address in listeners.values())
        await self.serve("fanfare", url, os.environ["FANFARE_BIN"], "serve", "--single-node", "--config=fanfare.toml",
                         *(f"--{name}={address}" for name, address in listeners.items()))
        token = await self.fanfare("token", "issue", "operator", "--admin", "--config=fanfare.toml")
        await self.fanfare("topic", "apply", "rules.toml",
                           FANFARE_TOKEN=token, FANFARE_URL=url, FANFARE_GRPC=grpc, FANFARE_OPS=ops)
        return url

    async def fanfare(self, *words: str, **env: str) -> str:
        process = await asyncio.create_subprocess_exec(os.environ["FANFARE_BIN"], *words, cwd=self.directory,
                                                       env=self.env | env, stdin=DEVNULL, stdout=PIPE, stderr=PIPE)
        output, errors = await process.communicate()
        if process.returncode:
            raise RuntimeError(f"fanfare {' '.join(words)}: {errors.decode()}")
        return output.decode().strip()

    async def serve(self, name: str, url: str, *command: str) -> None:
        path = self.directory / f"{name}.log"
        with path.open("w") as log:
            process = await asyncio.create_subprocess_exec(*AS_DEPENDANT, *command, cwd=self.directory, env=self.env,
                                                           stdin=DEVNULL, stdout=log, stderr=log)
        self.stack.push_async_callback(kill, process)
        async with asyncio.timeout(START_TIMEOUT):
            while process.returncode is None:
                with suppress(ClientConnectionError):
                    async with self.http.post(f"{url}/api/info", json={}, headers={"X-API-Key": API_KEY}) as response:
                        if response.ok:
                            return
                await asyncio.sleep(0.2)
        raise RuntimeError(f"{name} has exited: {path.read_text()[-1000:]}")
