//! A cluster with tokens is destroyed and restored under its open clients. All that it had stored
//! comes back, and the clients are told once of what it has lost (R2, R3).

use std::sync::Arc;

use ::http::Method;
use anyhow::{Context as _, Result, bail, ensure};
use fanfare_client::{
    Admin, Endpoints, FixedToken, Item, Machine, PatternItem, PatternSubscription, Secret,
    Subscription,
};
use fanfare_core::position::Position;
use fanfare_server::dev::{Act, provide_push_key};
use fanfare_snapshot::Uploads;
use fanfare_tests::cluster::{Cluster, Setup};
use fanfare_tests::port::free_address;
use fanfare_tests::wait::{until, within};
use fanfare_tests::wire::http::HttpResponse;
use fanfare_tests::wire::machine;
use serde_json::{Value, json};

use super::super::Backups;
use super::{newest, wait_for_replicas};
use crate::support::{
    TIMEOUT, contains, expect_status, issued_at, now, piped_with, requiring_tokens, send_as,
};

const CHAT: &str = "t.acme.chat";

fn admin_with(cluster: &Cluster, credential: &str) -> Result<Admin> {
    let machine = Machine {
        tokens: Arc::new(FixedToken(Some(Secret::new(credential)))),
        ..machine::current()
    };
    let url = format!("http://{}", cluster.node(0).grpc);
    Ok(Admin::new(machine, &Endpoints::read(&[], &[url])?))
}

async fn operate(cluster: &Cluster, line: &str) -> Result<String> {
    let args: Vec<&str> = line.split(' ').collect();
    let env = [("FANFARE_TOKEN", cluster.operator().context("no operator")?)];
    let output = piped_with(cluster.node(0), &args, &env).await?.done()?;
    Ok(output.stdout.trim().to_owned())
}

/// Publishes a text to the chat once, with itself as its key.
async fn send(cluster: &Cluster, token: &str, text: &str) -> Result<HttpResponse> {
    let path = format!("/v1/publish?topic={CHAT}");
    let headers = [("content-type", "text/plain"), ("idempotency-key", text)];
    let edge = &cluster.node(0).edge;
    send_as(edge, Method::POST, &path, Some(token), &headers, text).await
}

/// Like `send`, until it is acked. Returns the offset.
async fn say(cluster: &Cluster, token: &str, text: &str) -> Result<u64> {
    until("an ack", TIMEOUT, || async {
        let response = send(cluster, token, text).await?;
        expect_status(&response, 200)?;
        offset_of(&response.json()?)
    })
    .await
}

fn offset_of(item: &Value) -> Result<u64> {
    let position = item["position"].as_str().context("no position")?;
    Ok(position.parse::<Position>()?.offset.0)
}

/// Returns the offset, the author, the time and the text of each message of the chat.
async fn chat(cluster: &Cluster) -> Result<Vec<Value>> {
    let (edge, path) = (
        &cluster.node(0).edge,
        format!("/v1/poll?topic={CHAT}&from=first"),
    );
    let page = send_as(edge, Method::GET, &path, cluster.operator(), &[], "").await?;
    let page = page.json()?;
    let items = page["items"].as_array().with_context(|| page.to_string())?;
    let row = |item: &Value| {
        Ok(json!([
            offset_of(item)?,
            item["by"],
            item["time"],
            item["data"]
        ]))
    };
    items.iter().map(row).collect()
}

/// Enables Web Push with one allowed host, at which nothing listens, and registers a device there.
async fn register_device(cluster: &Cluster, token: &str, keys: &std::path::Path) -> Result<()> {
    let (host, mut web) = (
        free_address()?,
        fanfare_server::config::Config::default().push.web,
    );
    provide_push_key(&mut web, keys)?;
    web.contact = "mailto:ops@shop.example".to_owned();
    web.hosts = vec![host.clone()];
    for at in 0..cluster.nodes().len() {
        cluster.configure(at, |config| config.push.web = web.clone())?;
    }
    cluster.act(0, Act::Stop).await?;
    cluster.start_node(0).await?;
    cluster.settle().await?;
    operate(cluster, "topic set t.acme.inbox --push-after 5s").await?;
    let keys = json!({
        "p256dh": "BCVxsr7N_eNgVRqvHtD0zTZsEc6-VV-JvLexhqUzORcxaOzi6-AYWXvTBHm4bjyPjs7Vd8pZGH6SRpkNtoIAiw4",
        "auth": "BTBZMqHH6r4Tts7J_aSIgg",
    });
    let web = json!({ "endpoint": format!("https://{host}/anna"), "keys": keys });
    let body = json!({ "topics": ["t.acme.inbox"], "web": web }).to_string();
    let headers = [
        ("content-type", "application/json"),
        ("origin", "http://localhost:3000"),
    ];
    let (edge, path) = (&cluster.node(0).edge, "/v1/push/device");
    let registered = send_as(edge, Method::POST, path, Some(token), &headers, &body).await?;
    expect_status(&registered, 200)
}

/// A client's subscriptions to the chat, by its name and by a pattern.
struct Readers {
    topic: Subscription,
    pattern: PatternSubscription,
}

impl Readers {
    /// Verifies the next texts and reasons of gaps of both.
    async fn expect(&mut self, expected: &[&str]) -> Result<()> {
        for wanted in expected {
            let by_name = match within("an item", TIMEOUT, self.topic.next()).await?? {
                Item::Message(message) => message.text()?.to_owned(),
                Item::Gap(gap) => gap.reason.to_string(),
            };
            let by_pattern = match within("a match", TIMEOUT, self.pattern.next()).await?? {
                PatternItem::Message(message) => message.text()?.to_owned(),
                PatternItem::PatternGap(gap) => gap.reason.to_string(),
                other => bail!("{other} instead of {wanted}"),
            };
            ensure!(
                by_name == *wanted && by_pattern == *wanted,
                "{by_name} and {by_pattern} instead of {wanted}"
            );
        }
        Ok(())
    }
}

#[test]
fn everything_comes_back_and_open_clients_get_one_gap_and_every_new_message() -> Result<()> {
    let setup = Setup {
        spare: 2,
        ..requiring_tokens(1)
    };
    Cluster::run_with(setup, async |cluster| {
        let (backups, push_keys) = (Backups::new()?, tempfile::tempdir()?);
        let grants = json!({ "subscribe": ["t.>"], "publish": ["t.>"] });
        let [anna, ben] = ["anna", "ben"].map(|name| issued_at(name, now(), grants.clone()));
        register_device(cluster, &anna, push_keys.path()).await?;
        operate(cluster, "quota set t.*.> --topics 100").await?;
        let hook = format!(
            "hook create chats http://{}/ --topic {CHAT}",
            free_address()?
        );
        operate(cluster, &hook).await?;
        operate(cluster, "hook pause chats").await?;
        let key = operate(cluster, "token key create operations --admin").await?;
        let admin = admin_with(cluster, &key)?;

        let client = machine::client(&[&cluster.node(0).edge])?.token(anna.clone());
        let mut readers = Readers {
            topic: client.subscribe(CHAT).await?,
            pattern: client.subscribe_pattern("t.acme.*").await?,
        };
        say(cluster, &anna, "1").await?;
        say(cluster, &ben, "2").await?;
        admin.revoke_subject("ben").await?;
        let (messages, devices) = (chat(cluster).await?, admin.devices("anna").await?);
        ensure!(
            messages[1][1] == "ben" && !messages[1][2].is_null(),
            "{messages:?}"
        );
        ensure!(devices.len() == 1, "{devices:?}");
        backups.create(&admin, Uploads::Missing).await?;
        let old = cluster.local_view(0)?;
        say(cluster, &anna, "lost").await?;
        readers.expect(&["1", "2", "lost"]).await?;

        // The API key is valid as soon as the view is back, and nothing else is.
        cluster.start_empty(3).await?;
        let stranger = admin_with(cluster, &anna)?;
        let refused = backups.restore_as(cluster, &stranger, &newest(), &()).await;
        let refused = refused.err().context("a user has restored it")?;
        contains(&refused.to_string(), &["do not allow you to administer"])?;
        ensure!(cluster.local_view(0)?.unloaded_shards().count() == 2);
        backups.restore_as(cluster, &admin, &newest(), &()).await?;
        wait_for_replicas(cluster, 3).await?;

        let new = cluster.local_view(0)?;
        ensure!(new.credentials == old.credentials && new.quotas == old.quotas);
        ensure!(new.hooks.rows == old.hooks.rows && new.rules.rows() == old.rules.rows());
        ensure!(chat(cluster).await? == messages);
        ensure!(admin.push_status().await?.silent == 1);
        admin.release_devices().await?;
        ensure!(admin.devices("anna").await? == devices);
        let hooks = admin.hooks().await?.hooks;
        ensure!(hooks.len() == 1 && hooks[0].lag == 2, "{hooks:?}");
        expect_status(&send(cluster, &anna, "held").await?, 503)?;

        admin.resume().await?;
        expect_status(&send(cluster, &ben, "revoked").await?, 401)?;
        ensure!(
            say(cluster, &anna, "1").await? == 1,
            "a retry is stored again"
        );
        ensure!(say(cluster, &anna, "3").await? == 3);
        say(cluster, &anna, "4").await?;
        readers.expect(&["data_loss", "3", "4"]).await
    })
}
