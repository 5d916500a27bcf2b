"""Publish to and subscribe to a fanfare cluster.

    async with connect("http://127.0.0.1:8080") as push:
        async with push.subscribe("news") as news:
            await push.publish("news", "hello")
            async for item in news:
                print(item.position, item.data)

`Publisher` is the blocking one.
"""

from ._sender import Pending
from .client import Fanfare, Subscription, connect
from .failure import Failure
from .join import Join
from .member import Change, Member, MemberPage
from .members import Members
from .message import Ack, Gap, Message, Page, Status
from .position import above, distance
from .publisher import Publisher
from .token import grant

__all__ = [
    "Ack",
    "Change",
    "Failure",
    "Fanfare",
    "Gap",
    "Join",
    "Member",
    "MemberPage",
    "Members",
    "Message",
    "Page",
    "Pending",
    "Publisher",
    "Status",
    "Subscription",
    "above",
    "connect",
    "distance",
    "grant",
]
