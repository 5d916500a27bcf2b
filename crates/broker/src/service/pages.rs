//! Serves pages of a topic's history.

use fanfare_core::gap::{Gap, GapReason, Page};
use fanfare_core::link::{PageRequest, ReadError, Redirect};
use fanfare_core::shard::{Shard, Unreadable};

use super::{confirm, not_found, query, read_through_actor, record_position_ahead};
use crate::archive::Fault;
use crate::directory::LocalReplica;
use crate::leader_handle::LeaderHandle;
use crate::pending::Pending;

/// The maximum messages and bytes per page, regardless of the request. A session asks for up to eight
/// runs of 256 messages at once.
const MAX_PAGE: (u32, u64) = (2_048, 1 << 20);

/// Reads a page from the local replica. Only the leader can tell whether a position that the
/// replica has not reached exists.
pub(super) async fn page(
    local: &LocalReplica,
    serving: Option<LeaderHandle>,
    request: PageRequest,
    redirect: Redirect,
) -> Result<Page, ReadError> {
    let PageRequest { topic, after, .. } = &request;
    let (limit, bytes) = (request.limit.min(MAX_PAGE.0), request.bytes.min(MAX_PAGE.1));
    let from = *after;
    let read = || async {
        let in_memory = |shard: &Shard| shard.page(topic, from, limit, bytes);
        let read = query(&local.replica, topic, in_memory, move |reading, files| {
            reading.page(files, from, limit, bytes)
        });
        read.await.map_err(|fault| match (&fault, &serving) {
            (Fault::Damaged(_), None) => ReadError::Reroute(redirect),
            // The edge tries the other replicas before it passes this on.
            _ => fault.to_reader(false),
        })
    };
    let ahead = |page: &Page| page.gap.is_none() && *after > page.head;
    let leader = || serving.as_ref().ok_or(ReadError::Reroute(redirect));
    match read().await? {
        Ok(page) if !ahead(&page) => return Ok(page),
        Err(Unreadable::Ephemeral) => {
            let request = PageRequest {
                limit,
                bytes,
                ..request
            };
            return ephemeral_page(leader()?, request).await;
        }
        Err(Unreadable::NotBegun | Unreadable::NotLoaded | Unreadable::OnDisk) => {
            return Err(ReadError::Reroute(redirect));
        }
        // A lagging replica or a deposed leader may not have the topic or position yet.
        Ok(_) | Err(Unreadable::TopicNotFound) => {}
    }
    let leader = leader()?;
    confirm(leader).await?;
    let mut page = read().await?.map_err(|why| match why {
        Unreadable::TopicNotFound => not_found(topic),
        Unreadable::Ephemeral
        | Unreadable::NotBegun
        | Unreadable::NotLoaded
        | Unreadable::OnDisk => ReadError::Reroute(redirect),
    })?;
    if ahead(&page) {
        let gap = Gap::new(GapReason::PositionAhead, *after, page.head);
        record_position_ahead(leader, topic, gap);
        page.gap = Some(gap);
    }
    Ok(page)
}

/// Reads a page of an ephemeral stream. If the position is ahead of the head, confirms the
/// leadership with a majority and reads again (C17).
async fn ephemeral_page(leader: &LeaderHandle, request: PageRequest) -> Result<Page, ReadError> {
    let once = || read_through_actor(leader, |reply| Pending::Page(request.clone(), reply));
    let first = once().await?;
    let ahead = |page: &Page| {
        page.gap
            .filter(|gap| gap.reason == GapReason::PositionAhead)
    };
    if ahead(&first).is_none() {
        return Ok(first);
    }
    confirm(leader).await?;
    let page = once().await?;
    if let Some(gap) = ahead(&page) {
        record_position_ahead(leader, &request.topic, gap);
    }
    Ok(page)
}
