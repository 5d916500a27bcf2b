"""Tokens and API keys, at a node that serves nobody without one."""

from __future__ import annotations

import asyncio
import base64
import json
from collections.abc import Iterator
from typing import Any

import pytest

from fanfare_client import Failure, Member, Publisher, connect, grant
from fanfare_client.message import Via

from .clock import Clock
from .cluster import ClosedNode, closed_node
from .test_presence import until


@pytest.fixture(scope="module")
def closed() -> Iterator[ClosedNode]:
    with closed_node() as node:
        yield node


def test_a_token_allows_what_it_lists_and_no_more(closed: ClosedNode) -> None:
    rights = {"subscribe": ["user.17.>", "chat.*"], "publish": ["chat.*"]}

    async def story() -> None:
        async with connect(closed.url, token=grant(closed.secret, 17, rights)) as push:
            async with push.subscribe("chat.7") as chat:
                await push.publish("chat.7", "hello")
                item = await asyncio.wait_for(anext(chat), 10)
                assert getattr(item, "by", None) == "17"
                with pytest.raises(Failure) as unread:
                    await push.subscribe("user.18.inbox").ready()
                with pytest.raises(Failure) as unsent:
                    await push.publish("user.17.inbox", "hello")
            assert (unread.value.code, unread.value.outcome) == ("forbidden", "none")
            assert (unsent.value.code, unsent.value.outcome) == ("forbidden", "not_placed")

    asyncio.run(story())


def test_a_token_that_expires_is_replaced_in_time(closed: ClosedNode, clock: Clock) -> None:
    given: list[str] = []

    async def token() -> str:
        rights = {"subscribe": ["news"], "publish": ["news", f"token.{len(given)}"]}
        given.append(grant(closed.secret, "anna", rights, seconds=60))
        return given[-1]

    async def story() -> None:
        async with connect(closed.url, token=token, heartbeat=55) as push, push.subscribe("news") as news:
            states = set()
            push.watch(lambda status: states.add(status.state))
            for n in (1, 2):
                while len(given) == n:
                    await clock.skip(push, 1)
                assert clock.skipped < 55 * n
                # Only the new token allows this, so the node has applied it.
                await push.publish(f"token.{n}", "")
                await push.publish("news", n)
                assert (await asyncio.wait_for(anext(news), 10)).data == n
            assert len(given) == 3
            assert states == {"live"}

    asyncio.run(story())


def test_an_api_key_serves_backends(closed: ClosedNode) -> None:
    admin = closed.command("token", "issue", "me", "--admin")
    printed = closed.command(
        "token", "key", "create", "billing", "--publish", "orders.>", "--subscribe", "orders.>", token=admin
    )
    key = next(word for word in printed.split() if word.startswith("ffk_"))
    assert Publisher(closed.url, token=key).publish("orders.1", "paid").position

    async def story() -> None:
        async with (
            connect(closed.url, token=key) as push,
            push.subscribe("orders.1", from_="earliest") as orders,
        ):
            assert (await asyncio.wait_for(anext(orders), 10)).data == "paid"

    asyncio.run(story())


def test_without_a_token_nothing_is_allowed(closed: ClosedNode) -> None:
    with pytest.raises(Failure) as refused:
        Publisher(closed.url).publish("news", "x")
    assert refused.value.code == "unauthenticated"

    async def story() -> None:
        async with connect(closed.url) as push:
            with pytest.raises(Failure) as ended:
                await push.subscribe("news").ready()
            assert ended.value.code == "unauthenticated"

    asyncio.run(story())


@pytest.mark.parametrize("via", ["ws", "poll"])
def test_a_token_says_who_is_here_and_with_which_data(closed: ClosedNode, via: Via) -> None:
    topic, anna = f"chat.{via}", Member("17", {"name": "Änne"})
    token = grant(closed.secret, 17, {"presence": ["chat.*"], "subscribe": ["news"]}, member_data=anna.data)

    async def story() -> None:
        async with connect(closed.url, token=token, transports=[via]) as push, push.members(topic) as chat:
            await until(chat, lambda: chat.count == 0)
            forbidden, me = push.join("news"), push.join(topic)
            await me.ready()
            assert me.member == "17"
            assert (await anext(chat)).joined == [anna]
            for refused, code in (
                (me.update({"name": "Ben"}), "invalid_argument"),
                (push.join("chat.other", member="18").ready(), "invalid_argument"),
                (forbidden.ready(), "forbidden"),
                (push.members("news").ready(), "forbidden"),
                (push.who("news"), "forbidden"),
            ):
                with pytest.raises(Failure) as failure:
                    await refused
                assert failure.value.code == code
            assert (await push.who(topic)).members == [anna]

    asyncio.run(asyncio.wait_for(story(), 60))


def test_a_new_token_without_the_grant_ends_a_join(closed: ClosedNode) -> None:
    rights = [{"presence": ["chat.*"]}]

    async def story() -> None:
        async with (
            connect(closed.url, token=lambda: grant(closed.secret, 17, rights[-1])) as push,
            push.join("chat.8") as me,
        ):
            rights.append({"subscribe": ["chat.*"]})
            await push.refresh_token()
            with pytest.raises(Failure) as ended:
                await me.ended()
            assert (ended.value.code, ended.value.topic) == ("forbidden", "chat.8")

    asyncio.run(asyncio.wait_for(story(), 60))


def test_a_secret_is_a_text() -> None:
    with pytest.raises(ValueError, match="secret"):
        grant("", 17, {})


def test_a_grant_is_a_list() -> None:
    with pytest.raises(ValueError, match=r"presence: .* \['chat.\*'\]"):
        grant("s" * 32, 17, {"presence": "chat.*"})


def test_member_data_among_the_rights_stays_as_it_is() -> None:
    rights: dict[str, Any] = {"presence": ["chat.*"], "member_data": {"name": "Anna"}}
    claims = grant("s" * 32, 17, rights).split(".")[1]
    assert json.loads(base64.urlsafe_b64decode(claims + "=="))["fanfare"] == rights
