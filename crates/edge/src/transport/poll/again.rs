//! Polls that are asked again and again with nothing new. Whoever keeps the answer may give it again while this says that it
//! still holds: the same question of the same client has the same answer while the topics stand where they stood.

use std::sync::Arc;

use fanfare_core::gap::{Answer, Resumed, Since};
use fanfare_core::grant::Act;
use fanfare_core::id::ShardId;
use fanfare_core::link::ResumeRequest;
use fanfare_rpc::peer::Peer;

use crate::answers::Found;
use crate::auth::{Bearer, Seen};
use crate::sessions::Sessions;
use crate::state::EdgeState;

/// See the module. Beside the answer of a poll, for the accept loop.
#[derive(Clone)]
pub struct Again(Arc<Asked>);

struct Asked {
    state: Arc<EdgeState>,
    /// This node's.
    peer: Arc<dyn Peer>,
    bearer: Bearer,
    seen: Seen,
    topics: Vec<(ShardId, ResumeRequest, Resumed)>,
}

impl Again {
    /// Of an answer that was just found. `seen`: by what the bearer was judged. `None`: it says more than that there is nothing new, or this node alone cannot
    /// tell whether that holds.
    pub(super) fn of(
        sessions: &Sessions,
        (bearer, seen): (Bearer, Seen),
        requests: Vec<ResumeRequest>,
        found: &Found,
    ) -> Option<Self> {
        let state = Arc::clone(&sessions.state);
        if !found.items.is_empty() || found.more {
            return None;
        }
        let peer = state.directory.peer(state.deps.node)?;
        let mut topics = Vec::with_capacity(requests.len());
        for (request, row) in requests.into_iter().zip(&found.attached) {
            // What only an open node allows is counted each time.
            if bearer.rights.grants.ends_for(Act::Read, &request.topic) {
                return None;
            }
            // Only the edge can resolve `first`, so the broker's response would not be comparable.
            if request.since == Since::FIRST {
                return None;
            }
            let shard = state.directory.shard_of(&request.topic)?;
            let resumed = peer.look(shard, &request)?;
            let same = request.topic == row.topic && resumed == row.resumed;
            topics.push(same.then_some((shard, request, resumed))?);
        }
        Some(Self(Arc::new(Asked {
            state,
            peer,
            bearer,
            seen,
            topics,
        })))
    }

    /// Counts a request like the one that was answered. Its id, if the answer holds for it, too; else it is to be asked as if
    /// it was the first.
    pub fn holds(&self) -> Option<u64> {
        let Asked { state, bearer, .. } = &*self.0;
        let same = |(shard, request, resumed): &(ShardId, ResumeRequest, Resumed)| {
            self.0.peer.look(*shard, request).as_ref() == Some(resumed)
        };
        let holds = self.0.topics.iter().all(same)
            && state.access.is_unchanged(&self.0.seen)
            && state.access.check_still(&bearer.rights).is_ok();
        let deps = &state.deps;
        // Last, since it counts: whoever is refused here asks once more, and is refused as it should be.
        if !holds
            || state
                .limiter
                .admit(deps.clock.now(), &bearer.client)
                .is_err()
        {
            return None;
        }
        deps.metrics.requests.inc();
        let resumes = self.0.topics.iter();
        let resumes = resumes.filter(|(_, _, resumed)| resumed.answer != Answer::Latest);
        deps.metrics.resumes.add(resumes.count() as u64);
        Some(deps.rng.next_u64())
    }
}
