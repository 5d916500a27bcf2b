//! Tests for drafts that arrive before the leader can serve.

use std::sync::Arc;

use fanfare_core::id::{NodeId, Term};
use fanfare_core::link::{PublishReply, Redirect, Verdict};
use fanfare_core::testing::{draft, publish_request};

use super::*;
use crate::metrics::Metrics;
use crate::publish::PublishLink;

fn link() -> Arc<PublishLink> {
    Arc::new(PublishLink::new(Arc::new(Metrics::default())))
}

fn work(link: &Arc<PublishLink>, seq: u64, bytes: usize) -> Work {
    let request = publish_request(seq, draft("news", vec![0; bytes]));
    link.accept(request, Duration::ZERO)
}

/// Returns the sequence numbers of the drafts that were rerouted to `redirect`.
fn sent_back(link: &PublishLink, redirect: Redirect) -> Vec<u64> {
    let seq = |response: PublishReply| {
        assert_eq!(response.verdict, Verdict::Reroute(redirect));
        response.seq
    };
    link.take_verdicts().into_iter().map(seq).collect()
}

#[test]
fn queued_drafts_are_redirected_in_order() {
    let (early, link) = (EarlyRequests::default(), link());
    assert_eq!(early.since(), None);
    for seq in 1..=3 {
        assert!(early.draft(work(&link, seq, 1)).is_none());
    }
    assert_eq!(early.since(), Some(Duration::ZERO));
    let redirect = Redirect {
        leader: Some(NodeId(2)),
        term: Term(7),
    };
    early.clear(redirect);
    assert_eq!(early.since(), None);
    assert_eq!(sent_back(&link, redirect), [1, 2, 3]);
}

#[test]
fn a_draft_that_does_not_fit_is_returned_with_the_rest_of_its_run() {
    let (early, link) = (EarlyRequests::default(), link());
    assert!(early.draft(work(&link, 1, 7 << 20)).is_none());
    let Some(large) = early.draft(work(&link, 2, 2 << 20)) else {
        panic!("there is no room for it");
    };
    large.ticket.reroute(Redirect::default());
    let Some(small) = early.draft(work(&link, 3, 1)) else {
        panic!("an earlier draft was redirected");
    };
    small.ticket.reroute(Redirect::default());
    early.clear(Redirect::default());
    assert_eq!(sent_back(&link, Redirect::default()), [2, 3, 1]);
}
