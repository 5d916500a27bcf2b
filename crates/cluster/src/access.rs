//! Detects nodes with different client authentication settings. A node with a different secret
//! rejects clients that the others accept, and otherwise only those clients would notice.

use crate::shared::Shared;

impl Shared {
    /// Returns a warning about the nodes whose authentication settings differ from this one's, if
    /// there are any. Nodes of other releases are skipped, because their hash may cover different
    /// settings.
    pub(crate) fn access_warning(&self) -> Option<String> {
        let own = (self.deps.access)();
        let differs = |other: u32| other != 0 && own != 0 && other != own;
        let names = self.names_of_same_release(|beat| differs(beat.access))?;
        Some(differs_from(&names))
    }
}

/// Returns the warning that this node's settings differ from those of the nodes in `names`.
pub(crate) fn differs_from(names: &str) -> String {
    format!(
        "accepts different clients than {names}: a secret, another key of `auth`, or \
         `insecure_open` differs. Make them the same on all nodes: key files are read \
         again every minute, the rest needs a restart"
    )
}
