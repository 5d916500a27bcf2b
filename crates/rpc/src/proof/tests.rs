use fanfare_core::id::Generation;

use super::*;
use crate::identity::{Misdirected, put_header};
use crate::testing::{local_state, view};

fn local(id: u64) -> Local {
    local_state(id, view(&[(1, String::new()), (2, String::new())])).local
}

#[test]
fn a_node_cannot_call_under_another_identity() {
    let proof = Proof(Arc::new(|name| name == "n2"));
    let refused = |from: u64| {
        let mut call = MetadataMap::new();
        let header = local(from).header(NodeId(1), Generation(1)).unwrap();
        put_header(&mut call, header);
        let response: Option<http::Response<()>> =
            local(1).reject_impostor(&call.into_headers(), &proof);
        response.map(|response| tonic::Status::from_header_map(response.headers()).unwrap())
    };
    assert!(refused(2).is_none());
    let reported = Misdirected::from_status(&refused(1).unwrap()).unwrap();
    assert_eq!(reported.reason, Reason::SenderUnknown);
    // Node 7 joined after this view.
    assert!(refused(7).is_none());
}
