"""Publish to and subscribe to a fanfare cluster.

    async with connect("http://127.0.0.1:8080") as push:
        async with push.subscribe("news") as news:
            await push.publish("news", "hello")
            async for item in news:
                print(item.position, item.data)

For code without asyncio, use the blocking `Publisher`.
"""

from ._pending import Pending
from .admin import Admin
from .blocking_run import BlockingRun
from .blocking_state import BlockingState
from .bulk import BulkFailure
from .client import Fanfare, connect
from .failure import Failure
from .join import Join
from .member import Change, Member, MemberPage
from .members import Members
from .message import Ack, Gap, HistoryPage, Message, Page, Snapshot, Status
from .position import above, distance
from .publisher import BlockingWriter, Publisher
from .run import Run
from .stream import Writer
from .subscription import Subscription
from .token import grant, segment
from .topic_state import TopicState

__all__ = [
    "Ack",
    "Admin",
    "BlockingRun",
    "BlockingState",
    "BlockingWriter",
    "BulkFailure",
    "Change",
    "Failure",
    "Fanfare",
    "Gap",
    "HistoryPage",
    "Join",
    "Member",
    "MemberPage",
    "Members",
    "Message",
    "Page",
    "Pending",
    "Publisher",
    "Run",
    "Snapshot",
    "Status",
    "Subscription",
    "TopicState",
    "Writer",
    "above",
    "connect",
    "distance",
    "grant",
    "segment",
]
