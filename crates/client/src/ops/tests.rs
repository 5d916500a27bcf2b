use fanfare_types::code::Code;

use super::*;
use crate::testing::{FakeEdge, machine, nowhere, respond};

#[tokio::test(start_paused = true)]
async fn an_ops_response_is_returned_whatever_its_status() {
    let node = FakeEdge::start(|_| respond(503, "not ready: draining\n"));
    let limit = Duration::from_secs(60);
    let response = ask_ops(&machine(), &ops(&node), "/readyz", limit)
        .await
        .unwrap();
    assert_eq!(response.status, 503);
    assert_eq!(response.text, "not ready: draining");
    assert_eq!(node.uris()[0], "/readyz");
    let ops = Address::read(&nowhere()).unwrap();
    let failed = ask_ops(&machine(), &ops, "/readyz", limit).await;
    assert!(matches!(failed, Err(AdminError::Unreachable(_))));
}

fn ops(edge: &FakeEdge) -> Address {
    Address::read(&edge.server.url).unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_cluster_is_made_by_one_post() {
    let edge = FakeEdge::start(|_| respond(200, r#"{"cluster":"c1","shards":64,"nodes":[]}"#));
    let made = init_cluster(&machine(), &ops(&edge), 64).await.unwrap();
    assert_eq!((made.cluster.as_str(), made.shards), ("c1", 64));
    assert_eq!(edge.uris()[0], "/cluster/init?shards=64");
}

#[tokio::test(start_paused = true)]
async fn a_failed_cluster_creation_reports_its_cause() {
    let edge = FakeEdge::start(|_| respond(409, r#"{"code":"not_ready","detail":"n2 is silent"}"#));
    let Err(AdminError::Refused(error)) = init_cluster(&machine(), &ops(&edge), 4).await else {
        panic!("made")
    };
    assert_eq!(error.problem.code.known(), Some(Code::NotReady));
    assert_eq!(error.problem.detail, "n2 is silent");
    let plain = FakeEdge::start(|_| respond(403, "origin_not_allowed: no pages\n"));
    let Err(AdminError::Refused(error)) = init_cluster(&machine(), &ops(&plain), 4).await else {
        panic!("made")
    };
    assert_eq!(error.problem.detail, "origin_not_allowed: no pages");
    let address = Address::read(&nowhere()).unwrap();
    let failed = init_cluster(&machine(), &address, 4).await;
    assert!(matches!(failed, Err(AdminError::Unreachable(_))));
}

#[tokio::test(start_paused = true)]
async fn a_release_that_cannot_restore_is_refused_for_good() {
    let old = FakeEdge::start(|_| respond(404, ""));
    let refused = restore_cluster(&machine(), &ops(&old), Bytes::new()).await;
    let Err(AdminError::Refused(error)) = refused else {
        panic!("{refused:?}")
    };
    assert_eq!(error.advice(), fanfare_types::code::Advice::GiveUp);
    assert!(error.problem.detail.contains("too old"), "{error}");
}
