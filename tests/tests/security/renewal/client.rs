//! The Rust client while permissions and users change, on every transport.

mod patterns;

use std::sync::Arc;

use anyhow::{Context as _, Result, bail, ensure};
use fanfare_client::{
    Client, Endpoints, Event, FixedToken, Item, Machine, Secret, Since, SubscribeOptions,
    Subscriber, Subscription, TokenRequest, Transport,
};
use fanfare_tests::cluster::Cluster;
use fanfare_tests::wait::within;
use fanfare_tests::wire::machine;
use fanfare_tests::wire::session::TRANSPORTS;
use serde_json::json;
use tokio::sync::watch;

use crate::security::{closed, operate};
use crate::support::{TIMEOUT, issued_at, now, token};

/// A client with a gRPC address publishes over gRPC, so only that transport gets one.
fn endpoints(cluster: &Cluster, transport: Transport) -> Result<Endpoints> {
    let node = cluster.node(0);
    let grpc = (transport == Transport::Grpc).then(|| format!("http://{}", node.grpc));
    let edges = [format!("http://{}", node.edge)];
    Ok(Endpoints::read(&edges, grpc.as_slice())?)
}

fn backend(cluster: &Cluster) -> Result<Client> {
    let all = token("backend", json!({"publish": [">"], "subscribe": [">"]}));
    Ok(machine::client(&[&cluster.node(0).edge])?.token(all))
}

/// What the application knows: who is logged in, and the rooms of that user.
#[derive(Clone, Default)]
struct Account {
    user: Option<String>,
    rooms: Vec<String>,
}

/// A client whose tokens grant those of the requested topics that are rooms of the user.
fn client_of(cluster: &Cluster, transport: Transport) -> Result<(Client, watch::Sender<Account>)> {
    let (account, known) = watch::channel(Account::default());
    let issue = move |request: TokenRequest| {
        let Account { user, mut rooms } = known.borrow().clone();
        rooms.retain(|room| {
            request.topics.iter().any(|topic| topic.as_str() == room)
                || request
                    .patterns
                    .iter()
                    .any(|pattern| pattern.as_str() == room)
        });
        let grants = json!({"subscribe": rooms, "publish": rooms, "presence": rooms});
        let token = user.map(|user| issued_at(&user, now(), grants));
        std::future::ready(Ok::<_, String>(token.unwrap_or_default()))
    };
    let client = Client::with(machine::current(), endpoints(cluster, transport)?);
    let client = client.transports([transport]).timeout(TIMEOUT);
    Ok((client.token_with(issue), account))
}

/// The next message as text, or the code of the error.
async fn next(subscription: &mut Subscription) -> Result<String> {
    match within("an item", TIMEOUT, subscription.next()).await? {
        Ok(Item::Message(message)) => Ok(message.text()?.to_owned()),
        Ok(gap @ Item::Gap(_)) => bail!("{gap}"),
        Err(error) => Ok(error.code().to_owned()),
    }
}

/// Runs a test on all transports at once, with one node.
fn on_every_transport(story: impl AsyncFn(&Cluster, Transport) -> Result<()>) -> Result<()> {
    closed(1, async move |cluster| {
        let on = async |transport| Box::pin(story(cluster, transport)).await.context(transport);
        futures_util::future::try_join_all(TRANSPORTS.map(on))
            .await
            .map(drop)
    })
}

async fn rooms_come_and_go(cluster: &Cluster, transport: Transport) -> Result<()> {
    let (backend, (client, account)) = (backend(cluster)?, client_of(cluster, transport)?);
    let user = format!("anna-{transport}");
    let [news, kept, lost, own] =
        ["public", "kept", "lost", "own"].map(|name| format!("{name}.{transport}"));
    let mut public = client.subscribe(&news).await?;
    let refused = client.subscribe(&kept).await.err();
    ensure!(refused.is_some_and(|error| error.code() == "unauthenticated"));

    // She logs in and gains rooms. The client fetches the tokens for them by itself.
    account.send_replace(Account {
        user: Some(user.clone()),
        rooms: vec![kept.clone(), lost.clone(), own.clone()],
    });
    client.refresh_token().await?;
    let (mut keeps, mut loses) = (
        client.subscribe(&kept).await?,
        client.subscribe(&lost).await?,
    );
    let visit = client.join(&kept).await?;
    let mut writer = client.stream(&own);
    for word in 1..20 {
        writer.write(word.to_string()).await?;
    }
    writer.end("20").await?;
    let page = backend.page(&own).await?;
    let words: Vec<String> = page.items.iter().map(ToString::to_string).collect();
    let in_order = (1..=20)
        .zip(&words)
        .all(|(n, word)| word.ends_with(&format!(" {n}")));
    ensure!(words.len() == 20 && in_order, "{words:?}");

    // She is removed from one room.
    account.send_modify(|account| account.rooms.retain(|room| *room != lost));
    operate(cluster, 0, &format!("token revoke {user}")).await?;
    ensure!(next(&mut loses).await? == "forbidden");
    client.publish(&kept, "still here").await?;
    ensure!(next(&mut keeps).await? == "still here");

    // She logs out, and keeps what is public.
    backend.publish(&news, "before").await?;
    account.send_replace(Account::default());
    client.refresh_token().await?;
    backend
        .publish_many([(&kept, "private"), (&news, "after")])
        .await?;
    ensure!(next(&mut keeps).await? == "unauthenticated");
    ensure!(
        within("the visit's end", TIMEOUT, visit.ended())
            .await?
            .code()
            == "signed_out"
    );
    ensure!([next(&mut public).await?, next(&mut public).await?] == ["before", "after"]);
    Ok(())
}

#[test]
fn a_user_logs_in_gains_and_loses_rooms_and_logs_out_with_one_client() -> Result<()> {
    on_every_transport(rooms_come_and_go)
}

/// Anna logs out with unread messages, and Ben, who may read the same room, logs in at once.
async fn users_switch(cluster: &Cluster, transport: Transport) -> Result<()> {
    let (backend, (client, account)) = (backend(cluster)?, client_of(cluster, transport)?);
    let [news, room] = ["public", "room"].map(|name| format!("{name}.{transport}"));
    let switch_to = async |user: Option<&str>| {
        account.send_replace(Account {
            user: user.map(str::to_owned),
            rooms: vec![room.clone()],
        });
        client.refresh_token().await
    };
    switch_to(Some("anna")).await?;
    let mut public = client.subscribe(&news).await?;
    let mut private = client.subscribe(&room).await?;
    let messages = ["1", "2", "3"].map(|text| [(&news, text), (&room, text)]);
    backend.publish_many(messages.concat()).await?;
    ensure!([next(&mut public).await?, next(&mut private).await?] == ["1", "1"]);

    switch_to(None).await?;
    switch_to(Some("ben")).await?;
    ensure!(next(&mut private).await? == "unauthenticated");
    backend.publish(&news, "4").await?;
    for text in ["2", "3", "4"] {
        ensure!(next(&mut public).await? == text);
    }
    Ok(())
}

#[test]
fn a_logout_ends_private_subscriptions_before_the_next_login() -> Result<()> {
    on_every_transport(users_switch)
}

#[test]
fn one_forbidden_topic_among_many_long_ones_fails_alone() -> Result<()> {
    closed(1, async |cluster| {
        let mut names: Vec<String> = (0..60).map(|n| format!("room.{n:0240}")).collect();
        let messages = names.iter().map(|name| (name, "hello"));
        backend(cluster)?.publish_many(messages).await?;
        names.insert(30, "secret".to_owned());
        let topics: Vec<_> = names
            .iter()
            .map(|name| name.parse())
            .collect::<Result<_, _>>()?;
        let token = Secret::new(token("anna", json!({"subscribe": ["room.*"]})));
        let machine = Machine {
            tokens: Arc::new(FixedToken(Some(token))),
            ..machine::current()
        };
        for transport in TRANSPORTS {
            let options = SubscribeOptions {
                from: Since::FIRST,
                transports: vec![transport],
                ..SubscribeOptions::new(topics.clone())
            };
            let mut subscriber =
                Subscriber::new(machine.clone(), endpoints(cluster, transport)?, options);
            let (mut messages, mut refused) = (0, Vec::new());
            while messages < 60 || refused.is_empty() {
                match within("an event", TIMEOUT, subscriber.next()).await?? {
                    Event::Message(_) => messages += 1,
                    Event::TopicEnded(end) => refused.push(end.topic.to_string()),
                    Event::Gap(gap) => bail!("{transport}: {gap:?}"),
                    Event::Attached(_) | Event::Resuming { .. } => {}
                }
            }
            ensure!(refused == ["secret"], "{transport}: {refused:?}");
        }
        Ok(())
    })
}

#[test]
fn one_call_publishes_more_messages_than_the_queue_holds() -> Result<()> {
    closed(1, async |cluster| {
        let topics: Vec<String> = (0..1_500).map(|n| format!("user.{n}.inbox")).collect();
        let messages = topics.iter().map(|topic| (topic, "hello"));
        let acks = backend(cluster)?.publish_many(messages).await?;
        ensure!(acks.iter().map(|ack| ack.topic.as_str()).eq(&topics));
        Ok(())
    })
}
