"""What tests share: a cluster, a node that checks tokens, and ways to avoid waiting."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from fanfare_client import Publisher, grant

from .clock import Clock
from .cluster import ClosedNode, Cluster, closed_node, cluster, nobody
from .responses import Responses


@pytest.fixture
def clock(monkeypatch: pytest.MonkeyPatch) -> Clock:
    made = Clock()
    for module in ("_clock", "_blocking_batch"):
        monkeypatch.setattr(f"fanfare_client.{module}.time", made)
    return made


@pytest.fixture
def short_call_interval(monkeypatch: pytest.MonkeyPatch) -> None:
    """Shortens the second between calls of the token function, which `test_credentials.py` verifies."""
    monkeypatch.setattr("fanfare_client._credentials._CALL_INTERVAL", 20)


@pytest.fixture
def responses(monkeypatch: pytest.MonkeyPatch) -> Responses:
    return Responses(monkeypatch)


@pytest.fixture
def blocking(responses: Responses) -> Iterator[Publisher]:
    """A publisher that gets the scripted responses."""
    with nobody() as url:
        yield Publisher(url)


@pytest.fixture(scope="module")
def nodes() -> Iterator[Cluster]:
    """Three nodes. They stop after each module, because even an idle cluster slows other tests down."""
    with cluster() as running:
        yield running


@pytest.fixture(scope="session")
def guarded() -> Iterator[ClosedNode]:
    """A node on which everybody may use the topics `public.>`, and all others need a token."""
    settings = {"AUTH__ANONYMOUS__SUBSCRIBE": "public.>", "AUTH__ANONYMOUS__PUBLISH": "public.>"}
    with closed_node(**settings) as node:
        yield node


@pytest.fixture
def token(guarded: ClosedNode) -> str:
    """A token of that node that may do everything."""
    return grant(guarded.secret, "backend", {"admin": True, "publish": [">"], "subscribe": [">"]})


@pytest.fixture
def backend(guarded: ClosedNode, token: str) -> Publisher:
    return Publisher(guarded.url, token=token, timeout=60)
