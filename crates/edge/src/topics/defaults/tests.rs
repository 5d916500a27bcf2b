use fanfare_core::testing::{retain, retain_age, topic};

use super::*;
use crate::testing::{Fixture, view};

#[test]
fn the_rules_of_a_pattern_take_precedence() {
    let mut view = view();
    assert!(view.rules.put("hub.>".parse().unwrap(), retain(5)));
    let defaults = retain(100).with(&retain_age(60));
    assert_eq!(
        applicable(&view, &topic("hub.all"), defaults),
        retain_age(60)
    );
}

#[tokio::test(start_paused = true)]
async fn defaults_keep_an_operators_change_and_return_after_a_deletion() {
    let fixture = Fixture::start().await;
    let (edge, name) = (&fixture.edge, || topic("hub"));
    let run = |command| run_at_leader(edge.state(), name().shard(2), command);
    let defaults = DefaultRules::new(name(), retain(100));
    let rules_after_use = async || {
        defaults.apply(edge).await.unwrap();
        fixture.sleep_secs(RECHECK_SECS).await;
        run(TopicCommand::Get { name: name() })
            .await
            .unwrap()
            .remove(0)
            .own
    };
    assert_eq!(rules_after_use().await, retain(100));
    run(TopicCommand::SetOwn {
        name: name(),
        rules: retain(5),
        whole: true,
    })
    .await
    .unwrap();
    assert_eq!(rules_after_use().await, retain(5));
    run(TopicCommand::Delete {
        name: name(),
        epoch: None,
    })
    .await
    .unwrap();
    assert_eq!(rules_after_use().await, retain(100));
}
