//! Tells the receiver of a heartbeat, or of an edge node's link, where to ask about the caller's
//! cluster. A receiver that has lost its data knows no address of that cluster.

use fanfare_core::id::{ClusterId, NodeId};
use fanfare_core::view::View;
use tonic::metadata::MetadataMap;

/// The metadata key. Its value is the cluster, the called node and the addresses, between spaces.
const HEADER: &str = "fanfare-callback";
/// The number of addresses. An edge node does not know which of the storage nodes are running.
const MAX_MEMBERS: usize = 3;

/// What a caller says about its cluster. None of it is verified.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Callback {
    pub cluster: ClusterId,
    /// The member that the call is for.
    pub called: NodeId,
    /// The peer addresses of other storage nodes.
    pub members: Vec<String>,
}

impl Callback {
    /// Adds the header to a call, unless the view has no other storage node than the called one.
    pub(crate) fn put(metadata: &mut MetadataMap, view: &View, from: NodeId, called: NodeId) {
        let own = view.member_nodes().filter(|node| node.id == from);
        let others = (view.member_nodes()).filter(|node| ![from, called].contains(&node.id));
        let members = own.chain(others).take(MAX_MEMBERS);
        let members: Vec<&str> = members.map(|node| node.addresses.peer.as_str()).collect();
        if !members.is_empty()
            && let Ok(value) =
                format!("{} {} {}", view.cluster, called.0, members.join(" ")).parse()
        {
            metadata.insert(HEADER, value);
        }
    }

    /// Reads the header of a call. Returns `None` if it is missing or malformed.
    #[must_use]
    pub fn of(headers: &http::HeaderMap) -> Option<Self> {
        let mut words = headers.get(HEADER)?.to_str().ok()?.split(' ');
        Some(Self {
            cluster: ClusterId(u128::from_str_radix(words.next()?, 16).ok()?),
            called: NodeId(words.next()?.parse().ok()?),
            members: words.take(MAX_MEMBERS).map(str::to_owned).collect(),
        })
    }
}
