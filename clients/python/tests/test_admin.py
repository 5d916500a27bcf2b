"""The admin API, blocking and with asyncio."""

from datetime import timedelta

import pytest

from fanfare_client import Failure, Publisher, connect, grant

from .test_cluster import fresh, run


def test_rules_and_topics_are_set_listed_and_deleted(guarded):
    admin = Publisher(guarded.url, token=grant(guarded.secret, "root", {"admin": True}), timeout=60).admin
    prefix = fresh("a+b")
    rule = admin.set_rule(f"{prefix}.>", {"retain_age": timedelta(days=30), "retain_bytes": "4MiB"})
    assert rule == {"pattern": f"{prefix}.>", "retain_age": "30d", "retain_bytes": 4 << 20}
    assert rule in admin.rules()["rules"]
    with pytest.raises(Failure, match="invalid_argument"):
        admin.set_rule(f"{prefix}.>", {"retain_ag": "1d"})
    first, second = (admin.create_topic(f"{prefix}.{n}")["topic"] for n in (1, 2))
    assert admin.topics(prefix=prefix, limit=1)["more"]
    assert [row["topic"] for row in admin.topics(prefix=prefix, after=first)["topics"]] == [second]
    admin.delete_rule(f"{prefix}.>")
    assert rule not in admin.rules()["rules"]


def test_a_change_of_rules_is_tried_out_or_refused_if_it_would_drop_messages(guarded):
    rights = {"admin": True, "publish": [">"]}
    publisher = Publisher(guarded.url, token=grant(guarded.secret, "root", rights), timeout=60)
    admin, topic, short = publisher.admin, fresh("kept"), {"retain_count": 1}
    for text in ("one", "two", "three"):
        publisher.publish(topic, text)
    assert admin.set_rule(topic, short, dry_run=True)["dropped"] == 2
    with pytest.raises(Failure, match="expectation_failed"):
        admin.set_rule(topic, short, may_drop=False)
    with pytest.raises(TypeError):
        admin.set_rule(topic, short, may_drop="false")
    assert admin.set_rule(topic, short)["dropped"] == 2
    for dry_run in (True, False):
        assert admin.delete_rule(topic, dry_run=dry_run, may_drop=False)["deleted"]


def test_a_quota_is_set_shown_with_the_usage_of_its_tenants_and_deleted(guarded):
    admin = Publisher(guarded.url, token=grant(guarded.secret, "root", {"admin": True}), timeout=60).admin
    prefix = fresh("a+b")
    pattern = f"{prefix}.*.>"
    quota = admin.set_quota(pattern, {"bytes": "1GiB", "rate": "off"})
    assert quota == {"pattern": pattern, "bytes": 1 << 30, "rate": "off"}
    assert quota in admin.quotas()["quotas"]
    for tenant in ("a", "b"):
        admin.create_topic(f"{prefix}.{tenant}.1")
    assert admin.usage(pattern, limit=1)["more"]
    (row,) = admin.usage(pattern, after=f"{prefix}.a")["usage"]
    assert (row["tenant"], row["topics"], row["quota"]) == (f"{prefix}.b", 1, {"bytes": 1 << 30})
    assert [admin.delete_quota(pattern)["deleted"] for _ in range(2)] == [True, False]


def test_a_user_is_listed_traced_disconnected_and_revoked(guarded):
    name, root = fresh("anna"), grant(guarded.secret, "root", {"admin": True})
    token = grant(guarded.secret, name, {"subscribe": ["news"]})

    async def story():
        backend, user = connect(guarded.url, token=root), connect(guarded.url, token=lambda: token)
        async with backend, user, user.subscribe("news") as news:
            with pytest.raises(Failure, match="forbidden"):
                await user.admin.sessions()
            with pytest.raises(ValueError, match="subject"):
                await backend.admin.sessions(subject=None)
            (session,) = (await backend.admin.sessions(subject=name, topic="news"))["sessions"]
            event = (await backend.admin.trace(name))["events"][0]
            assert (event["kind"], event["session"]) == ("connected", session["session"])
            assert (await backend.admin.disconnect(name))["closed"] == 1
            with pytest.raises(Failure, match="disconnected"):
                await anext(news)
            assert (await backend.admin.revoke(name))["subject"] == name
            assert (await backend.admin.revoke(name, topics=["chat.*"]))["subject"] == name

    run(story())


def test_a_revocation_is_limited_listed_and_lifted(guarded):
    admin = Publisher(guarded.url, token=grant(guarded.secret, "root", {"admin": True}), timeout=60).admin
    name = fresh("anna")
    revoked = admin.revoke(name, duration=timedelta(hours=1))
    assert admin.revocations(subject=name)["revocations"] == [{**revoked, "limited": True}]
    assert [admin.lift_revocation(name)["lifted"] for _ in range(2)] == [True, False]


def test_a_tenant_is_revoked_lifted_and_erased_within_the_default_timeout(guarded):
    root = grant(guarded.secret, "root", {"admin": True})
    admin, prefix = Publisher(guarded.url, token=root, timeout=60).admin, fresh("t")
    tenant = f"{prefix}.a"
    admin.set_quota(f"{prefix}.*.>", {})
    admin.create_topic(f"{tenant}.chat")
    revoked = admin.revoke_tenant(tenant, duration=timedelta(hours=1))
    listed = admin.revocations(tenant=tenant)["revocations"]
    assert listed == [{**revoked, "subject": f"$tenant.{tenant}", "limited": True}]
    assert admin.lift_tenant_revocation(tenant)["lifted"]
    erased = Publisher(guarded.url, token=root).admin.erase_tenant(tenant)
    assert erased == {"tenant": tenant, "deleted": 1, "done": True}


def test_the_error_for_a_missing_topic_names_it(guarded):
    backend = Publisher(guarded.url, token=grant(guarded.secret, "root", {"delete": [">"]}), timeout=60)
    with pytest.raises(Failure, match=r"topic_not_found: .* \(nwes\)"):
        backend.delete_message("nwes", "7-1")
