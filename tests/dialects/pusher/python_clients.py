"""Publishes with Pusher's SDK through one node, and receives with Pysher through another."""

import json
import logging
import queue
import sys
import unittest

import pusher
import pysher
from pusher.errors import PusherBadAuth

api_port, socket_port, app_id, key, secret = sys.argv[1:]
CHANNELS = ["python", "private-python", "presence-python"]
TIMEOUT = 100


def backend(secret):
    return pusher.Pusher(app_id, key, secret, ssl=False, host="127.0.0.1", port=int(api_port), timeout=TIMEOUT)


def connect(user):
    """Returns a client that has subscribed, and a queue of event data for each channel."""
    client = pysher.Pusher(
        key,
        secret=secret,
        secure=False,
        custom_host="127.0.0.1",
        port=int(socket_port),
        user_data={"user_id": user},
        log_level=logging.ERROR,
    )
    inboxes = {name: queue.Queue() for name in CHANNELS}

    def subscribe(_):
        for name, inbox in inboxes.items():
            channel = client.subscribe(name)
            for event in ["pusher_internal:subscription_succeeded", "note", "client-note"]:
                channel.bind(event, inbox.put)

    client.connection.bind("pusher:connection_established", subscribe)
    client.connect()
    successes = [receive(inbox) for inbox in inboxes.values()]
    assert user in successes[-1]["presence"]["ids"], successes
    return client, inboxes


def receive(inbox):
    return json.loads(inbox.get(timeout=TIMEOUT))


check = unittest.TestCase()
server = backend(secret)
reader, inboxes = connect("lena")
server.trigger(CHANNELS, "note", "0", socket_id=reader.connection.socket_id)
server.trigger(CHANNELS, "note", {"text": "é😀"})
server.trigger_batch([{"channel": name, "name": "note", "data": [2]} for name in CHANNELS])
for inbox in inboxes.values():
    check.assertEqual([receive(inbox), receive(inbox)], [{"text": "é😀"}, [2]])

check.assertEqual(server.users_info("presence-python"), {"users": [{"id": "lena"}]})
check.assertEqual(server.channel_info("python", ["subscription_count"]), {"occupied": True, "subscription_count": 1})
check.assertEqual(server.channels_info("presence-", ["user_count"])["channels"], {"presence-python": {"user_count": 1}})
with check.assertRaises(PusherBadAuth):
    backend("wrong").trigger("python", "note", "3")

writer, _ = connect("max")
writer.channel("private-python").trigger("client-note", json.dumps([4]))
check.assertEqual(receive(inboxes["private-python"]), [4])
