//! Whether the nodes let in the same clients: one with another secret refuses whom the others take, and nobody but its
//! clients would notice.

use crate::alone::list;
use crate::shared::Shared;

impl Shared {
    /// What is to be said of the nodes that let in other clients than this one, if there are any. Those of another
    /// version may count more settings.
    pub(crate) fn unlike_access(&self) -> Option<String> {
        let own = (self.deps.access)();
        let differs = |told: u32| told != 0 && own != 0 && told != own;
        let names = self.names_of_same_release(|beat| differs(beat.access));
        let names: Vec<&str> = names.iter().map(String::as_str).collect();
        (!names.is_empty()).then(|| {
            format!(
                "accepts other clients than {}: a secret, another key of `auth`, or `insecure_open` differs. \
                 Make them the same on all nodes: key files are read again every minute, the rest needs a \
                 restart",
                list(&names)
            )
        })
    }
}
