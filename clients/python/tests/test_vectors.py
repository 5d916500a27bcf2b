"""The cases that clients of every language pass."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest

from fanfare_client import position
from fanfare_client._progress import Progress
from fanfare_client.course import ReconnectPolicy, back_off
from fanfare_client.failure import Ending, Failure, cut, not_connected, server_error
from fanfare_client.outbox import Draft, Outbox

VECTORS = Path(__file__).parents[2] / "conformance" / "vectors"
Case = dict[str, Any]


def cases(name: str) -> pytest.MarkDecorator:
    found: list[Case] = json.loads((VECTORS / f"{name}.json").read_text())
    assert found
    return pytest.mark.parametrize("case", found, ids=[case["name"] for case in found])


def ending(of: Any) -> Ending:
    if of == "cut":
        return cut("cut")
    if of == "not_connected":
        return not_connected("refused")
    return server_error(of if "code" in of else None, http=of.get("http"), close=of.get("close"))


@cases("positions")
def test_positions(case: Case) -> None:
    match case["do"]:
        case "valid":
            assert position.is_position(case["text"]) is case["result"]
        case "above":
            assert position.above(case["a"], case["b"]) is case["result"]
        case "distance":
            assert position.distance(case["from"], case["to"]) == case["result"]
        case "receive":
            at, item = case["position"], case["item"]
            if item["type"] == "gap":
                assert case["deliver"]
                assert position.after_gap(at, item["reason"], item["to"]) == case["result"]
            else:
                new = position.received(at, item["position"])
                assert new is case["deliver"]
                assert (item["position"] if new else at) == case["result"]
        case other:
            pytest.fail(f"what is {other!r}?")


@cases("back_off")
def test_back_off(case: Case) -> None:
    assert back_off(case["tries"], case["chance"]) == case["result"]


@cases("course")
def test_course(case: Case) -> None:
    course = ReconnectPolicy(case["addresses"])
    for step in case["steps"]:
        if "end" not in step:
            course.on_good(step["at"])
            continue
        after = course.on_end(ending(step["end"]), step["at"], step["chance"])
        if after is None:
            assert step["next"] == "give_up", step
        else:
            said = {"after": after.after, "elsewhere": after.elsewhere, "renew": after.renew}
            assert said == step["next"], step


def report(of: Any) -> Case | None:
    if isinstance(of, Failure):
        return {"outcome": of.outcome, "code": of.code}
    return None if of is None else {"outcome": "acked", **of}


def has(said: Case | None, expected: Case | None) -> bool:
    """A report names the members that must match."""
    if said is None or expected is None:
        return said is expected
    return expected.items() <= said.items()


@cases("outbox")
def test_outbox(case: Case) -> None:
    outbox = Outbox()
    for step in case["steps"]:
        now = step["at"]
        if "push" in step:
            for topic in step["push"]:
                outbox.push(Draft(topic, "}"), now)
        elif "due" in step:
            due = [{"id": one.id, "age": one.age, "in_order": one.in_order} for one in outbox.due(now, 1000)]
            assert due == step["due"], step
        elif "answer" in step:
            answer = step["with"]
            if not (isinstance(answer, dict) and "position" in answer):
                answer = ending(answer)
            said = report(outbox.on_answer(step["answer"], answer, now, step["chance"]))
            assert has(said, step["report"]), (step, said)
        else:
            expected = step["broken"] if "broken" in step else step["expire"]
            told_now = outbox.on_broken(cut("cut"), now) if "broken" in step else outbox.expire(now)
            assert len(told_now) == len(expected), step
            for (number, failure), one in zip(told_now, expected, strict=True):
                assert has({"id": number, **(report(failure) or {})}, one), step


@cases("patterns")
def test_patterns(case: Case) -> None:
    if case.get("invalid"):
        with pytest.raises(ValueError, match="from_"):
            Progress(case["from"])
        return
    progress = Progress(case["from"])
    for step in case["steps"]:
        content = {"time": "", "data": "", "content_type": ""}
        items = [{**content, **item, "by": str(index)} for index, item in enumerate(step["items"])]
        fresh = progress.receive(items, step["cursor"])
        if step.get("stop"):
            fresh, progress = fresh[: len(step["deliver"])], Progress(step["saved"])
        assert [item.by for item in fresh] == [str(index) for index in step["deliver"]]
        assert (fresh[-1].cursor if fresh else str(progress)) == step["saved"]
