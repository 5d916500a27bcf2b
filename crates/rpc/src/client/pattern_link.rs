//! The edge's end of a pattern link. With a leader of an older release, it uses that release's link,
//! which has a single pattern.

use fanfare_core::link::ReadError;
use fanfare_core::pattern_link::{
    Follow, FollowUpdate, Followed, SingleEvent, WideLink, needs_upgrade,
};
use futures_util::future::join;
use futures_util::{StreamExt as _, stream};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use crate::convert::wire::Wire as _;
use crate::pb::peer as pb;

use super::failure::{Failure, or_if_unknown};
use super::link::{exchange, forward};
use super::remote::Remote;

/// Runs a pattern link until either side closes it.
pub(super) async fn follow(
    remote: Remote,
    updates: mpsc::Receiver<FollowUpdate>,
    to_edge: mpsc::Sender<Followed>,
) {
    if let Err(failure) = follow_patterns(&remote, updates, &to_edge).await {
        tracing::debug!(node = %remote.node, %failure, "pattern link refused");
    }
}

async fn follow_patterns(
    remote: &Remote,
    mut updates: mpsc::Receiver<FollowUpdate>,
    to_edge: &mpsc::Sender<Followed>,
) -> Result<(), Failure> {
    // No update is taken before the response headers arrive, because an older leader needs them all.
    let (uplink, body) = mpsc::channel::<pb::FollowUpdate>(1);
    let call = remote.request(ReceiverStream::new(body))?;
    let response = async {
        let response = remote.links().follow_patterns(call).await;
        or_if_unknown(response.map(|events| events.map(Some)), || None)
    };
    let Some(events) = remote.open(response).await? else {
        drop(uplink);
        return Box::pin(follow_single(remote, updates, to_edge)).await;
    };
    let sending = async move {
        while let Some(update) = updates.recv().await
            && uplink.send(update.into()).await.is_ok()
        {}
    };
    let receiving = forward(
        "pattern",
        events,
        |batch| batch.events,
        TryFrom::try_from,
        to_edge,
    );
    exchange(sending, receiving).await;
    Ok(())
}

/// Follows one pattern that covers all those of the edge.
async fn follow_single(
    remote: &Remote,
    mut updates: mpsc::Receiver<FollowUpdate>,
    to_edge: &mpsc::Sender<Followed>,
) -> Result<(), Failure> {
    let mut link = WideLink::default();
    let (pattern, shards) = loop {
        let Some(shards) = updates.recv().await.and_then(|update| link.update(update)) else {
            return Ok(());
        };
        if let Some(pattern) = link.pattern() {
            break (pattern.to_string(), shards);
        }
    };
    let request = |pattern: String, shards: &Vec<Follow>| pb::FollowRequests {
        pattern,
        shards: shards.to_wire(),
    };
    let opening = [
        request(pattern, &Vec::new()),
        request(String::new(), &shards),
    ];
    let (uplink, body) = mpsc::channel(1);
    let call = remote.request(stream::iter(opening).chain(ReceiverStream::new(body)))?;
    let response = async {
        let response = remote.links().follow(call).await;
        or_if_unknown(response.map(|events| events.map(Some)), || None)
    };
    let Some(events) = remote.open(response).await? else {
        refuse(shards, updates, to_edge).await;
        return Ok(());
    };
    let (decoded, mut received) = mpsc::channel::<SingleEvent>(1);
    let receiving = async move {
        forward(
            "pattern",
            events,
            |batch| batch.events,
            TryFrom::try_from,
            &decoded,
        )
        .await;
    };
    let translating = async move {
        loop {
            tokio::select! { biased;
                update = updates.recv() => {
                    let Some(shards) = update.and_then(|update| link.update(update)) else { return };
                    let request = request(String::new(), &shards);
                    if !shards.is_empty() && uplink.send(request).await.is_err() {
                        return;
                    }
                }
                event = received.recv() => {
                    let Some(event) = event else { return };
                    for event in link.translate(event) {
                        to_edge.send(event).await.ok();
                    }
                }
            }
        }
    };
    join(receiving, translating).await;
    Ok(())
}

/// Responds to every shard in place of a release that has no wildcard subscriptions.
async fn refuse(
    mut shards: Vec<Follow>,
    mut updates: mpsc::Receiver<FollowUpdate>,
    to_edge: &mpsc::Sender<Followed>,
) {
    loop {
        for Follow { shard, .. } in shards {
            let why = ReadError::Refused(needs_upgrade());
            to_edge.send(Followed::Ended { shard, why }).await.ok();
        }
        let Some(update) = updates.recv().await else {
            return;
        };
        shards = update.shards;
    }
}
