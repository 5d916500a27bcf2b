//! The state of a node's registration with the metadata group.

use fanfare_core::id::Generation;
use fanfare_core::view::Refusal;

/// The registration state of this start of the node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Registration {
    Pending,
    /// This node has applied a view that records this start.
    Done,
    Refused(Refusal),
    /// Other nodes report that the directory is not the one that this node last used.
    Copied(Verdict),
    /// The node was registered, but the cluster has since continued without it.
    Evicted(Refusal),
}

/// What other nodes' responses reveal about this node's directory. Later variants take precedence.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Verdict {
    /// No member of this cluster responded.
    NoResponse,
    Current,
    /// The original node kept running after this directory was copied.
    OriginalRanAfterCopy,
    /// The node has started with a later generation than the directory has.
    LaterStart(Generation),
    /// The cluster was started from cold copies, and this directory has run since they were made.
    NewerThanCopies,
    /// The node is already running at this address.
    RunningAt(String),
}
