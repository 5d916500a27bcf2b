"""What tests share: one cluster, and one node that checks tokens."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from .cluster import ClosedNode, Cluster, closed_node, cluster


@pytest.fixture(scope="session")
def nodes() -> Iterator[Cluster]:
    with cluster() as running:
        yield running


@pytest.fixture(scope="session")
def guarded() -> Iterator[ClosedNode]:
    """A node on which everybody may use the topics `public.>`, and all others need a token."""
    settings = {"AUTH__ANONYMOUS__SUBSCRIBE": "public.>", "AUTH__ANONYMOUS__PUBLISH": "public.>"}
    with closed_node(**settings, SHUTDOWN__GRACE="1s") as node:
        yield node
