"""The blocking publisher: threads, forks, and nodes that are not there."""

from __future__ import annotations

import os
import time
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest

from fanfare_client import Failure, Publisher

from .clock import Clock
from .cluster import ClosedNode, another, nobody, silent
from .proxy import Proxy, proxy
from .test_cluster import fresh


def test_threads_share_a_publisher(guarded: ClosedNode) -> None:
    push, topic = Publisher(guarded.url, timeout=60), fresh("public")

    def work(thread: int) -> None:
        for n in range(25):
            assert push.publish(topic, [thread, n]).reached == "durable"

    with ThreadPoolExecutor(8) as pool:
        list(pool.map(work, range(8)))
    got: list[Any] = [item.data for item in push.page(topic, last=1000).items]
    assert len(got) == 200
    for thread in range(8):
        assert [n for which, n in got if which == thread] == list(range(25))
    push.close()


def test_it_works_in_both_processes_after_a_fork(guarded: ClosedNode) -> None:
    push, topic = Publisher(guarded.url, timeout=60), fresh("public")
    push.publish(topic, "before")
    child = os.fork()
    if child == 0:
        code = 1
        try:
            for n in range(20):
                push.publish(topic, f"child {n}")
            code = 0
        finally:
            os._exit(code)
    for n in range(20):
        push.publish(topic, f"parent {n}")
    assert os.waitpid(child, 0)[1] == 0
    got: list[Any] = [item.data for item in push.page(topic).items]
    assert len(got) == 41
    for who in ("parent", "child"):
        assert [text for text in got if who in text] == [f"{who} {n}" for n in range(20)]


def test_a_key_is_placed_once(guarded: ClosedNode) -> None:
    push, topic = Publisher(guarded.url, timeout=60), fresh("public")
    first = push.publish(topic, "paid", key="invoice-7")
    again = push.publish(topic, "paid", key="invoice-7")
    assert (again.position, again.duplicate) == (first.position, True)
    with pytest.raises(Failure) as refused:
        push.publish(topic, "refunded", key="invoice-7")
    assert refused.value.code == "idempotency_mismatch"


def test_the_next_node_is_asked_if_one_is_not_there(guarded: ClosedNode, clock: Clock) -> None:
    with nobody() as missing:
        assert Publisher([missing, guarded.url], timeout=60).publish(fresh("public"), "here").position
    assert clock.skipped == 0


def test_one_that_never_answers_leaves_time_for_another(guarded: ClosedNode) -> None:
    with silent() as hung:
        ack = Publisher([hung, guarded.url], timeout=10).publish(fresh("public"), "here")
    assert ack.reached == "durable"


def test_no_answer_leaves_the_outcome_unknown() -> None:
    began = time.monotonic()
    with silent() as hung, pytest.raises(Failure) as failure:
        Publisher(hung, timeout=1).publish("news", "x")
    assert (failure.value.code, failure.value.outcome) == ("outcome_unknown", "unknown")
    assert time.monotonic() - began < 5


def test_nobody_there_is_told_in_time() -> None:
    began = time.monotonic()
    with nobody() as missing, pytest.raises(Failure) as failure:
        Publisher(missing, timeout=1).publish("news", "x")
    assert (failure.value.code, failure.value.outcome) == ("unreachable", "not_placed")
    assert failure.value.message == f"{missing} cannot be reached: Connection refused"
    # The default timeout is 5 s.
    assert time.monotonic() - began < 5


def test_a_wrong_address_is_told_at_once() -> None:
    began = time.monotonic()
    with another() as url, pytest.raises(Failure) as failure:
        Publisher(url, timeout=30).publish("news", "x")
    assert (failure.value.code, failure.value.outcome) == ("http_404", "not_placed")
    assert url in failure.value.message
    assert time.monotonic() - began < 10


def test_the_wait_that_a_rate_limit_asks_for_does_not_count(guarded: ClosedNode, clock: Clock) -> None:
    with proxy(guarded.url, Proxy(retry_after=100_000)) as limiter:
        assert Publisher(limiter.url, timeout=60).publish("public.limited", "x").position
    assert clock.skipped > 60


def test_an_empty_page_at_a_known_position_is_not_a_long_poll(guarded: ClosedNode) -> None:
    with proxy(guarded.url, Proxy()) as seen:
        push, topic = Publisher(seen.url, timeout=60), fresh("public")
        first = push.publish(topic, "x").position
        assert push.page(topic, before=first, at_least=first).items == []
    assert "wait=" not in seen.paths[1]


def test_a_page_whose_url_is_too_long_is_not_repeated(guarded: ClosedNode) -> None:
    with proxy(guarded.url, Proxy(longest_url=100)) as strict, pytest.raises(Failure) as failure:
        Publisher(strict.url).page("public." + "x" * 100)
    assert (failure.value.code, strict.refusals) == ("http_414", 1)


@pytest.mark.parametrize(
    "url", ["localhost:8080", "ws://localhost", "http://localhost/v1", "http://a:0", "", []]
)
def test_what_is_no_address_is_refused(url: str | list[str]) -> None:
    with pytest.raises(ValueError, match="http://"):
        Publisher(url)
