"""Drives centrifuge-python and cent: `clients.py FUNCTION ARGUMENT...`. Events are printed as JSON lines."""

import asyncio
import json
import sys
import warnings
from collections import defaultdict

import centrifuge
import jwt


def report(event, **members):
    print(json.dumps({"event": event, **members}))


def decode(data):
    return json.loads(data) if isinstance(data, bytes) else data


async def connect(url, encoding, token, events=None):
    client = centrifuge.Client(
        url, events, token, use_protobuf=encoding == "protobuf", timeout=60, max_reconnect_delay=0.5
    )
    await client.connect()
    return client


class Reporter(centrifuge.SubscriptionEventHandler):
    async def on_subscribed(self, ctx):
        report("subscribed", recovered=ctx.recovered)

    async def on_publication(self, ctx):
        report("publication", data=decode(ctx.pub.data))


async def follow(url, encoding, token, channel):
    client = await connect(url, encoding, token)
    await client.new_subscription(channel, Reporter(), max_resubscribe_delay=0.5).subscribe()
    await asyncio.Future()


class Events:
    """Handles every event by putting it into the queue of its name."""

    def __init__(self):
        self.queues = defaultdict(asyncio.Queue)

    def __getattr__(self, name):
        return self.queues[name].put

    async def next(self, name):
        return await asyncio.wait_for(self.queues[f"on_{name}"].get(), 60)


async def features(url, api_url, api_key, secret):
    # The import is slow, and `follow` does not need it.
    import cent

    # PyJWT warns of the short secret.
    warnings.simplefilter("ignore")
    api = cent.AsyncClient(api_url, api_key=api_key, request_timeout=60)
    for encoding in ("json", "protobuf"):
        user = f"python-{encoding}"
        chat, room, inbox = f"chat.{user}", f"room.{user}", f"${user}"
        events, chat_events, room_events = Events(), Events(), Events()
        client = await connect(url, encoding, jwt.encode({"sub": user, "info": [1]}, secret), events)
        client_id = (await events.next("connected")).client

        subscription = client.new_subscription(chat, chat_events)
        await subscription.subscribe()
        await subscription.publish(b"[1]" if encoding == "protobuf" else [1])
        first = (await chat_events.next("publication")).pub
        assert (decode(first.data), first.offset, first.info.user) == ([1], 1, user), first

        await subscription.unsubscribe()
        assert (await api.publish(channel=chat, data=[2])).offset == 2
        broadcast = await api.broadcast(channels=[chat], data=[3])
        assert broadcast.channels[0].result.offset == 3
        batch = api.new_batch()
        batched = batch.publish(channel=chat, data=[4])
        await batch.send()
        assert batched.result().offset == 4
        await subscription.subscribe()
        assert [decode((await chat_events.next("publication")).pub.data) for _ in range(3)] == [[2], [3], [4]]
        for history in (
            await subscription.history(limit=2, reverse=True),
            await api.history(channel=chat, limit=2, reverse=True),
        ):
            assert [decode(each.data) for each in history.publications] == [[4], [3]]

        assert (await api.presence(channel=room)).presence == {}
        permit = jwt.encode({"sub": user, "channel": room, "info": [2]}, secret)
        subscription = client.new_subscription(room, room_events, permit, join_leave=True)
        await subscription.subscribe()
        for member in (
            (await room_events.next("join")).info,
            (await subscription.presence()).clients[client_id],
            (await api.presence(channel=room)).presence[client_id],
        ):
            assert (member.user, decode(member.conn_info), decode(member.chan_info)) == (user, [1], [2]), member
        assert (await subscription.presence_stats()).num_users == 1
        assert (await api.presence_stats(channel=room)).num_clients == 1
        assert set((await api.channels(pattern=f"*.{user}")).channels) == {chat, room}
        assert "n1" in [node.name for node in (await api.info()).nodes]

        await api.subscribe(user=user, channel=inbox)
        assert (await events.next("subscribed")).channel == inbox
        await api.unsubscribe(user=user, channel=room)
        assert (await room_events.next("unsubscribed")).code == 2000
        await api.refresh(user=user)
        await api.disconnect(user=user)
        assert (await events.next("disconnected")).code == 3503
        await api.history_remove(channel=chat)
        assert (await api.history(channel=chat, limit=-1)).publications == []
        report("passed", format=encoding)
    await api.aclose()


asyncio.run({"follow": follow, "features": features}[sys.argv[1]](*sys.argv[2:]))
