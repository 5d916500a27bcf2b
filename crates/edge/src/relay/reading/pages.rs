//! Reads a page of history from a replica that is able to serve it.

use std::sync::Arc;
use std::time::Duration;

use fanfare_core::code::Code;
use fanfare_core::gap::{Answer, LastDeletion, Page, Since};
use fanfare_core::id::ShardId;
use fanfare_core::link::{PageRequest, ReadError, Redirect, ResumeRequest, Run};
use fanfare_core::name::TopicName;
use fanfare_core::position::Position;
use fanfare_rpc::peer::Peer;

use super::{READY_TIMEOUT, RESPONSE_TIMEOUT, Read, Reading};
use crate::admission;

/// The parameters of [`Reading::page`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PageRead {
    pub(crate) topic: TopicName,
    pub(crate) after: Position,
    /// The maximum number of messages and bytes.
    pub(crate) size: (u32, u64),
    /// Asks the leader instead of any replica. Only the leader can report that a position is ahead
    /// of the topic (C17).
    pub(crate) leader: bool,
    /// Pages of replicas that have not applied this deletion are rejected (C36).
    pub(crate) deletion: LastDeletion,
}

impl PageRead {
    /// The size of a page that is delivered as one run.
    pub(crate) const RUN: (u32, u64) = (Run::MAX_MESSAGES as u32, Run::MAX_BYTES);

    /// Sends the request to one node.
    async fn call(
        &self,
        shard: ShardId,
        peer: Arc<dyn Peer>,
        leader: bool,
    ) -> Result<Page, ReadError> {
        let request = PageRequest {
            shard,
            topic: self.topic.clone(),
            after: self.after,
            limit: self.size.0,
            bytes: self.size.1,
            leader,
        };
        let page = peer.page(request).await?;
        match self.deletion.outdates_page(&page) {
            true => Err(ReadError::Reroute(Redirect::default())),
            false => Ok(page),
        }
    }
}

/// Returns true for the errors of a replica whose files are damaged, or whose disk is too slow.
pub(crate) fn is_unreadable(code: Code) -> bool {
    matches!(code, Code::Internal | Code::Overloaded)
}

impl Reading {
    /// Reads the page after a position. Unless the leader is required, this node's replica is
    /// asked first.
    pub(crate) async fn page(self: &Arc<Self>, read: &PageRead) -> Read<Page> {
        self.state.deps.metrics.pages.inc();
        let (topic, after, leader) = (&read.topic, read.after, read.leader);
        let call = |shard, _, peer| async move { Some(read.call(shard, peer, leader).await) };
        let pending = self.call_with_retries(topic, leader, READY_TIMEOUT, Duration::ZERO, call);
        let mut page = match pending.await {
            // A refusal by this node's own queue says nothing about the replica.
            Err(why) if is_unreadable(why.code) && !admission::is_refusal(&why) => {
                return Box::pin(self.page_from_any(read)).await.ok_or(why);
            }
            result => result?,
        };
        if leader && page.is_empty() && page.head < after {
            let resume = ResumeRequest {
                topic: topic.clone(),
                since: Since::After(after),
                poll: false,
                min_position: None,
            };
            if let Answer::Gap(gap) = self.resume_from(resume, Duration::ZERO).await?.answer {
                page.gap = Some(gap);
            }
        }
        Ok(page)
    }

    /// Asks each replica once, and returns the first page that has any item.
    async fn page_from_any(&self, read: &PageRead) -> Option<Page> {
        let directory = &self.state.directory;
        let shard = directory.shard_of(&read.topic)?;
        for node in directory.readers(shard) {
            let Some(peer) = directory.peer(node) else {
                continue;
            };
            let page = tokio::select! {
                biased;
                result = read.call(shard, peer, false) => result.ok(),
                () = self.state.deps.clock.sleep(RESPONSE_TIMEOUT) => None,
            };
            if let Some(page) = page.filter(|page| !page.is_empty()) {
                return Some(page);
            }
        }
        None
    }
}
