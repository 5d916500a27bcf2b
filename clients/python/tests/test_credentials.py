"""The rules for tokens, with time as a number."""

from __future__ import annotations

import base64
import errno
import json

import pytest

from fanfare_client._credentials import Credential, Credentials, Effect
from fanfare_client._paging import Request
from fanfare_client.course import ReconnectPolicy
from fanfare_client.failure import Failure, not_connected, server_error

EXPIRED = server_error({"code": "token_expired"})
INVALID = server_error({"code": "unauthenticated"})
FORBIDDEN = server_error({"code": "forbidden"})
WALL = 1_800_000_000


def jwt(**claims: object) -> str:
    return f"e30.{base64.urlsafe_b64encode(json.dumps(claims).encode()).decode().rstrip('=')}.c2ln"


def renewable() -> Credentials:
    return Credentials(lambda: None)


def deliver(credentials: Credentials, token: object, now: int, wall: int = WALL) -> Effect:
    return credentials.on_result(credentials.begin_call(now, [], []), token, now, wall * 1000, 0)


def fetch(credentials: Credentials, token: str, now: int, wall: int = WALL) -> Credential:
    deliver(credentials, token, now, wall)
    assert credentials.current is not None
    return credentials.current


def test_the_third_new_token_that_is_refused_is_final() -> None:
    credentials, now, calls, retries = renewable(), 0, [], []
    for token in ("t1", "t2", "t3"):
        now = credentials.call_at(now) or 0
        calls.append(now)
        retries.append(credentials.on_refused(fetch(credentials, token, now), INVALID, now))
    assert (calls, retries) == ([0, 0, 1_000], [True, True, False])


def test_tokens_from_the_second_of_a_revocation_are_not_final() -> None:
    credentials = renewable()
    for now in range(0, 1_000, 100):
        assert credentials.on_refused(fetch(credentials, f"t{now}", now), INVALID, now)


def test_accepted_tokens_and_those_that_waited_offline_are_no_strikes() -> None:
    credentials = renewable()
    for now in range(0, 20_000, 2_000):
        token = fetch(credentials, f"t{now}", now)
        if now < 10_000:
            credentials.on_accepted(token)
        else:
            credentials.on_offline()
        assert credentials.on_refused(token, EXPIRED, now + 1_000)


def test_an_expired_token_from_a_cache_is_never_used_again_and_never_final() -> None:
    credentials, now = renewable(), 0
    assert credentials.on_refused(fetch(credentials, "cached", now), EXPIRED, now)
    for _ in range(50):
        credentials.on_result(credentials.begin_call(now, [], []), "cached", now, WALL, 2**52 - now)
        assert credentials.usable(now) is None
        assert credentials.failure is not None and credentials.failure.code == "token_expired"
        due = credentials.call_at(now)
        assert due is not None and now < due <= now + 5_000
        now = due
    assert fetch(credentials, "new", now) is credentials.usable(now)


def test_a_call_that_hangs_is_repeated_and_its_late_result_replaces_no_newer_token() -> None:
    credentials = renewable()
    hanging = credentials.begin_call(0, [], [])
    assert credentials.call_at(1) == 15_000
    second = credentials.begin_call(15_000, [], [])
    assert credentials.failure is not None and credentials.failure.code == "token_failed"
    credentials.hurry()
    assert credentials.call_at(17_000) == 17_000
    credentials.on_result(second, "new", 17_000, WALL, 0)
    assert credentials.on_result(hanging, None, 18_000, WALL, 0) == "none"
    assert credentials.current is not None and credentials.current.text == "new"


@pytest.mark.parametrize(
    ("clock", "renewal"),
    [(0, 75_000), (60, 30_000), (99, 3_750), (3_600, 75_000), (-3_600, 75_000)],
    ids=["new", "cached", "almost expired", "clock ahead", "clock behind"],
)
def test_a_token_is_renewed_by_its_claims_whatever_the_clock_says(clock: int, renewal: int) -> None:
    credentials = renewable()
    token = fetch(credentials, jwt(iat=WALL, exp=WALL + 100), 0, WALL + clock)
    assert credentials.call_at(0) == renewal
    assert (credentials.usable(99_999), credentials.usable(100_000)) == (token, None)


def test_the_old_token_stays_in_use_while_its_renewal_fails() -> None:
    credentials = renewable()
    token = fetch(credentials, jwt(iat=WALL, exp=WALL + 100), 0)
    deliver(credentials, "<html>Log in, Anna</html>", 80_000)
    assert credentials.usable(80_000) is token
    assert credentials.failure is not None and "Anna" not in str(credentials.failure)


def test_a_refusal_is_final_only_with_a_token_that_was_fetched_for_the_topic() -> None:
    credentials = renewable()
    old, since = fetch(credentials, "t1", 0), credentials.calls
    assert credentials.on_error_for(("publish", "chat"), since, old, FORBIDDEN, 10) == "retry"
    assert credentials.is_waiting(("publish", "chat")) and not credentials.is_waiting(("subscribe", "chat"))
    call = credentials.begin_call(10, ["news", "$members.hall", "not a topic", ">"], ["mail"])
    assert (call.why, call.topics) == ("refused", ("news", "hall", "chat", "mail"))
    new = fetch(credentials, "t2", 20)
    assert credentials.on_error_for(("publish", "chat"), since, new, FORBIDDEN, 30) == "fail"
    assert credentials.on_error_for(("publish", "other"), since, new, FORBIDDEN, 30) == "retry"
    assert credentials.call_at(30) == 1_020


def test_many_refused_topics_are_named_a_hundred_at_a_time() -> None:
    credentials = renewable()
    old, named = fetch(credentials, "t0", 0), set()
    for n in range(250):
        credentials.on_error_for(("publish", f"user.{n}"), 1, old, FORBIDDEN, 0)
    for now in (1_000, 2_000, 3_000):
        call = credentials.begin_call(now, ["news"], [])
        assert len(call.topics) == 100
        named |= set(call.topics)
        credentials.on_result(call, f"t{now}", now, WALL, 0)
    assert len(named) == 251 and credentials.call_at(4_000) is None


def test_a_renewal_keeps_the_topic_of_a_waiting_message_although_subscriptions_fill_the_list() -> None:
    credentials, rooms = renewable(), [f"room.{n}" for n in range(100)]
    credentials.on_error_for(("publish", "mail"), 1, fetch(credentials, "t0", 0), FORBIDDEN, 0)
    for now in (1_000, 2_000):
        call = credentials.begin_call(now, rooms, ["mail"])
        assert "mail" in call.topics
        credentials.on_result(call, f"t{now}", now, WALL, 0)
    assert len(credentials.begin_call(3_000, rooms, []).topics) == 100


def test_another_user_needs_a_logout_first() -> None:
    credentials = renewable()
    tokens = ["", jwt(sub="anna"), "", jwt(sub="ben"), "opaque", jwt(sub="anna")]
    effects = [deliver(credentials, token, 0) for token in tokens]
    assert effects == ["none", "none", "logout", "none", "none", "user_changed"]
    assert credentials.usable(0) is None


def test_without_a_network_the_delay_does_not_grow() -> None:
    course, offline = ReconnectPolicy(1), not_connected("offline", OSError(errno.ENETUNREACH, "unreachable"))
    delays = [course.on_end(offline, 0, chance) for chance in range(0, 100_000, 997)]
    assert all(again is not None and again.after <= 1_000 for again in delays)


def test_a_request_makes_its_last_attempt_just_before_its_deadline() -> None:
    credentials, now = Credentials("key"), 0
    request = Request(credentials, [("topic", "news")], 1, 30_000, now)
    assert credentials.current is not None
    with pytest.raises(Failure, match="unreachable"):
        while True:
            now += request.on_end(credentials.current, not_connected("refused"), now, 15_999).after
    assert now == 29_700


def test_a_request_that_times_out_before_its_new_token_is_not_forbidden() -> None:
    credentials = renewable()
    old = fetch(credentials, "t1", 0)
    with pytest.raises(Failure, match="token_failed"):
        Request(credentials, [("topic", "news")], 1, 1_000, 0).on_end(old, FORBIDDEN, 1_000, 0)


def test_short_tokens_that_expire_at_a_slow_node_are_no_strikes() -> None:
    credentials = renewable()
    for second in range(0, 60, 6):
        wall = WALL + second
        token = fetch(credentials, jwt(iat=wall, exp=wall + 6), second * 1_000, wall)
        assert credentials.on_refused(token, EXPIRED, (second + 6) * 1_000)
