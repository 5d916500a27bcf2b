//! An attachment of a topic, identified by its link and its id on that link.

use std::sync::Arc;
use std::time::Duration;

use fanfare_core::id::{ShardId, Term};
use fanfare_core::link::AttachId;

/// The operations of a link that its relays use.
pub(super) trait LinkEnd: Send + Sync + 'static {
    /// Records that the linked node leads a shard in this term.
    fn leads(&self, shard: ShardId, term: Term);
    /// Ends an attachment that is no longer needed.
    fn detach(&self, id: AttachId);
    /// Returns the credit for this many bytes of runs.
    fn credit(&self, bytes: u64);
    /// Records the latency of a run that was ready at the leader at `since`, and has now been
    /// offered to all sessions.
    fn note_delivery(&self, since: Duration);
}

/// An attachment on a link.
#[derive(Clone)]
pub(super) struct Attachment {
    pub(super) link: Arc<dyn LinkEnd>,
    pub(super) id: AttachId,
}

impl PartialEq for Attachment {
    fn eq(&self, other: &Self) -> bool {
        self.id == other.id && Arc::ptr_eq(&self.link, &other.link)
    }
}
