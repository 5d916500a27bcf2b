//! Over gRPC, a draft with options is sent only to a cluster that knows them.

use fanfare_types::end::EndReason;
use fanfare_types::message::Action;

use super::*;

fn ending() -> Draft {
    let mut draft = draft("run", None);
    draft.set_options(Action::End(EndReason::Done).into());
    draft
}

#[tokio::test(start_paused = true)]
async fn options_are_refused_until_the_level_is_raised_and_other_drafts_continue() {
    let served = node(|_, _| Act::Place);
    let publisher = Publisher::start(machine(), grpc(&[&served]), PublishOptions::default());
    for level in [0, 10] {
        served.node.level.store(level, Ordering::SeqCst);
        let mut before = publisher.submit(draft("run", None)).await.unwrap();
        let mut refused = publisher.submit(ending()).await.unwrap();
        publisher.publish(draft("run", None)).await.unwrap();
        before.outcome().await.unwrap();
        let Err(PublishError::Refused(error)) = refused.outcome().await else {
            panic!("not refused at level {level}")
        };
        assert!(error.is_invalid("end"), "{error}");
    }

    served.node.level.store(11, Ordering::SeqCst);
    publisher.publish(ending()).await.unwrap();
    // Another question would now get a refusal.
    served.node.level.store(0, Ordering::SeqCst);
    publisher.publish(ending()).await.unwrap();
    let ends: Vec<bool> = (served.got().iter())
        .map(|draft| draft.content.meta.end().is_some())
        .collect();
    assert_eq!(ends, [false, false, false, false, true, true]);
    assert_eq!(publisher.sent_again(), 0);
}
