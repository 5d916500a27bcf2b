//! The progress of the scrubs that operators have requested from a node.

use tokio::sync::watch;

/// The requested scrubs of a node. Clones share them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Scrubs(pub(super) watch::Sender<State>);

#[derive(Clone, Debug, Default)]
pub(super) struct State {
    pub(super) requested: u64,
    pub(super) finished: u64,
    /// When the running scrub began.
    pub(super) began_wall_ms: Option<u64>,
    pub(super) problems: Vec<String>,
}
