//! Tests of an admin client that reaches no node.

use super::*;
use crate::testing::{machine, nowhere};

#[tokio::test(start_paused = true)]
async fn every_address_is_tried_before_a_request_is_unreachable() {
    let urls = [nowhere(), nowhere()];
    let endpoints = Endpoints::read(&[], &urls).unwrap();
    let failed = Admin::new(machine(), &endpoints).overview().await;
    assert!(
        matches!(failed, Err(AdminError::Unreachable(_))),
        "{failed:?}"
    );
}
