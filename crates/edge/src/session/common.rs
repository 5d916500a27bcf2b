//! What all sessions of an edge have in common.

use std::sync::Arc;

use crate::limits::admission::SessionCounts;
use crate::relay::Relays;
use crate::relay::reading::Reading;
use crate::state::EdgeState;

/// See the module. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Common {
    pub(crate) state: Arc<EdgeState>,
    pub(crate) relays: Arc<Relays>,
    pub(crate) reading: Arc<Reading>,
    /// How many sessions each subject has.
    pub(crate) crowd: Arc<SessionCounts>,
}
