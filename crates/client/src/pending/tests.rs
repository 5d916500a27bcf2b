use super::*;

#[test]
fn the_first_unobserved_failure_is_kept() {
    let drafts = Arc::<Drafts>::default();
    let take = || drafts.take(None, Arc::default());
    let unknown = |why: &str| Err(PublishError::Unknown(why.to_owned()));
    let (reporter, mut pending) = take();
    reporter.finish(unknown("observed"), true);
    let outcome = futures_util::FutureExt::now_or_never(pending.outcome());
    assert_eq!(outcome.unwrap().err(), unknown("observed").err());
    drop(pending);
    assert_eq!(drafts.take_unobserved(), None);

    // One failure is sent before its receiver is dropped, and one after.
    let (first, dropped) = take();
    first.finish(unknown("first"), true);
    drop(dropped);
    let (second, dropped) = take();
    drop(dropped);
    second.finish(unknown("second"), true);
    assert_eq!(drafts.open.len(), 0);
    assert_eq!(drafts.take_unobserved(), unknown("first").err());
    assert_eq!(drafts.take_unobserved(), None);
}
