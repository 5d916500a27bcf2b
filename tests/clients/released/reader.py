"""Prints the items of a topic with a released Python library, and the code of a failure.

Usage: python reader.py TOPIC TRANSPORT URL
"""

import asyncio
import json
import sys

from fanfare_client import Failure, connect


async def main(topic: str, transport: str, url: str) -> None:
    async with connect(url, transports=[transport]) as client:
        try:
            async for item in client.subscribe(topic, from_="earliest"):
                print(json.dumps({"data": item.data}), flush=True)
        except Failure as failure:
            print(failure.code, file=sys.stderr)


asyncio.run(main(*sys.argv[1:]))
