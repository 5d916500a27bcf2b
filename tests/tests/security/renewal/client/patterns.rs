//! The Rust client's wildcard subscriptions on every transport, and its admin API.

use anyhow::{Context as _, Result, bail};
use fanfare_client::management::{Management, RuleSet};
use fanfare_client::{PatternItem, PatternSubscription, Transport};
use fanfare_tests::cluster::Cluster;
use fanfare_tests::wait::within;
use fanfare_tests::wire::machine;

use super::{backend, client_of, next, on_every_transport};
use crate::security::closed;
use crate::support::TIMEOUT;

fn admin(cluster: &Cluster) -> Result<Management> {
    let client = machine::client(&[&cluster.node(0).edge])?;
    Ok(client
        .token(cluster.operator().context("no operator")?)
        .admin())
}

async fn read(orders: &mut PatternSubscription, count: usize, got: &mut Vec<u32>) -> Result<()> {
    for _ in 0..count {
        let item = within("an item", TIMEOUT, orders.next()).await??;
        let PatternItem::Message(message) = item else {
            bail!("{item}")
        };
        got.push(message.text()?.parse()?);
    }
    Ok(())
}

async fn resume(cluster: &Cluster, transport: Transport) -> Result<()> {
    let (backend, (client, account)) = (backend(cluster)?, client_of(cluster, transport)?);
    let (user, pattern) = (format!("anna-{transport}"), format!("{transport}.>"));
    let order = |n: u32| (format!("{transport}.{}", n % 7), n.to_string());
    account.send_modify(|account| account.user = Some(user.clone()));
    let refused = client
        .subscribe_pattern(&pattern)
        .await
        .err()
        .context("accepted")?;
    assert_eq!(refused.code(), "forbidden");
    account.send_modify(|account| account.rooms.push(pattern.clone()));

    let (mut orders, mut got) = (client.subscribe_pattern(&pattern).await?, Vec::new());
    backend.publish_many((0..30).map(order)).await?;
    for _ in 0..2 {
        read(&mut orders, 10, &mut got).await?;
        let saved = orders.progress().to_string();
        orders = client
            .subscribe_pattern(&pattern)
            .after(saved.parse()?)
            .await?;
    }
    admin(cluster)?.revoke(&user).await?;
    backend.publish_many((30..60).map(order)).await?;
    read(&mut orders, 40, &mut got).await?;
    // The sort is stable, so it keeps the order within each topic.
    let mut sent: Vec<u32> = (0..60).collect();
    sent.sort_by_key(|n| n % 7);
    got.sort_by_key(|n| n % 7);
    assert_eq!(got, sent);

    let other = backend
        .subscribe_pattern("other.>")
        .after(orders.progress().clone());
    assert_eq!(other.await.err().context("accepted")?.code(), "bad_cursor");

    account.send_modify(|account| account.user = None);
    client.refresh_token().await?;
    let ended = within("the end", TIMEOUT, orders.next()).await?;
    assert_eq!(ended.unwrap_err().code(), "unauthenticated");
    Ok(())
}

#[test]
fn a_pattern_resumes_exactly_after_restarts_and_a_revocation_and_ends_at_a_logout() -> Result<()> {
    on_every_transport(resume)
}

#[test]
fn the_admin_api_manages_rules_topics_and_users() -> Result<()> {
    closed(1, async |cluster| {
        let (admin, user) = (admin(cluster)?, backend(cluster)?);
        assert_eq!(user.admin().rules().await.unwrap_err().code(), "forbidden");
        let mut rules = RuleSet::default();
        rules.retain_age = Some("30d".to_owned());
        let rule = admin.set_rule("a+b.>", &rules).may_drop(false).await?;
        assert_eq!(rule.rules, rules);
        let tried = admin.delete_rule("a+b.>").dry_run().await?;
        assert_eq!(tried.dropped, fanfare_client::Dropped::Nothing);
        assert!(admin.rules().await?.rules.contains(&rule));
        admin.delete_rule("a+b.>").await?;
        assert!(!admin.rules().await?.rules.contains(&rule));
        for topic in ["a+b.1", "a+b.2", "a+b.3"] {
            assert_eq!(
                admin.create_topic(topic, &rules).await?.own.retain_age,
                rules.retain_age
            );
        }
        let page = admin
            .topics()
            .prefix("a+b.")
            .after("a+b.1")
            .limit(1)
            .await?;
        assert_eq!((page.topics[0].topic.as_str(), page.more), ("a+b.2", true));

        let mut news = user.subscribe("news").await?;
        let listed = admin.sessions().subject("backend").topic("news").await?;
        let nobody = admin.sessions().subject("").await;
        assert_eq!(nobody.unwrap_err().code(), "invalid_argument");
        let id = &listed.sessions[0].session;
        let events = admin.trace("backend").await?.events;
        assert!(
            events
                .iter()
                .any(|event| event.session.as_ref() == Some(id))
        );
        assert_eq!(admin.disconnect("nobody").await?.closed, 0);
        assert_eq!(admin.disconnect_from("backend", "sport").await?.closed, 0);
        assert_eq!(admin.disconnect_session(id).await?.closed, 1);
        assert_eq!(next(&mut news).await?, "disconnected");

        let hour = std::time::Duration::from_secs(3_600);
        let revoked = admin.revoke_for("a+b", &[], hour).await?;
        let listed = admin.revocations().subject("a+b").await?.revocations;
        assert_eq!(Some(listed[0].ends_ms), revoked.ends_ms);
        assert!(admin.lift_revocation("a+b").await?.lifted);
        assert_eq!(admin.revocations().await?.revocations, []);

        let mut limits = fanfare_client::QuotaLimits::default();
        limits.topics = Some(fanfare_client::QuotaLimit::Max(9));
        let in_force = limits;
        limits.rate = Some(fanfare_client::QuotaLimit::Off);
        assert_eq!(admin.set_quota("a+b.>", &limits).await?.limits, limits);
        assert_eq!(admin.quotas().await?.quotas[0].pattern, "a+b.>");
        assert_eq!(admin.usage("a+b.>").await?.usage[0].quota, Some(in_force));
        assert!(admin.delete_quota("a+b.>").await?.deleted);
        assert_eq!(admin.usage("a+b.>").await?.usage[0].quota, None);

        admin.set_quota("gone.>", &limits).await?;
        admin.create_topic("gone.1", &rules).await?;
        assert_eq!(admin.revoke_tenant("gone").await?.tenant, "gone");
        let listed = admin.revocations().tenant("gone").await?.revocations;
        assert_eq!(listed[0].tenant.as_deref(), Some("gone"));
        assert!(admin.lift_tenant_revocation("gone").await?.lifted);
        let erased = admin.erase_tenant("gone").await?;
        assert_eq!((erased.deleted, erased.done), (1, true));
        Ok(())
    })
}
