//! Compares the replicas of the metadata group. Nodes that have applied the same version of the
//! view must have the same view, so each sends a hash of it with its heartbeats.

use std::time::Duration;

use fanfare_rpc::convert::stored::encode_view;
use fanfare_rpc::members::ViewHash;

use crate::shared::{CachedHash, Shared};

/// A view can have megabytes, so it is not encoded while it changes in quick succession.
const STABLE: Duration = Duration::from_secs(2);

impl Shared {
    /// Returns the hash of the applied view, or `None` if the view has just changed.
    pub(crate) fn view_hash(&self) -> Option<ViewHash> {
        let (now, view) = (self.deps.clock().now(), self.views.borrow().clone());
        let version = view.version;
        let mut cached = self.view_hash.lock();
        if cached.version != version {
            *cached = CachedHash {
                version,
                since: now,
                crc: None,
            };
        }
        let stable = view.is_bootstrapped() && now >= cached.since + STABLE;
        let hash = || crc32c::crc32c(&encode_view(&view));
        let crc = stable.then(|| *cached.crc.get_or_insert_with(hash))?;
        Some(ViewHash { version, crc })
    }

    /// Returns a warning about the nodes whose view differs from this one's. Nodes of other
    /// releases are skipped, because they may encode it differently.
    pub(crate) fn view_warning(&self) -> Option<String> {
        let own = self.view_hash()?;
        let differs = |other: ViewHash| other.version == own.version && other.crc != own.crc;
        let names = self.names_of_same_release(|beat| beat.view_hash.is_some_and(differs))?;
        Some(format!(
            "has different metadata than {names} at the same version. Replace the node that \
             differs from the majority (`fanfare cluster replace`), and report this as a bug"
        ))
    }
}
