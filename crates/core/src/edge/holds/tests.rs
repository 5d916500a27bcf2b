use super::*;

fn refusal(code: Code) -> Refusal {
    Refusal::for_publish(code, "as it is").retry_after(70)
}

fn first(number: u64) -> Turn {
    Turn {
        number,
        in_order: false,
        expects_response: true,
    }
}

fn next(number: u64) -> Turn {
    Turn {
        in_order: true,
        ..first(number)
    }
}

#[test]
fn drafts_after_a_refused_one_are_refused_until_it_is_resent() {
    let mut holds = Holds::new(10);
    assert_eq!(holds.admit(&"news", next(1)), Ok(()));
    holds.note(&"news", next(1), &refusal(Code::RateLimited));
    let behind = holds.admit(&"news", next(2)).unwrap_err();
    assert_eq!(behind.code, Code::RateLimited);
    assert_eq!(behind.retry_after_ms, Some(70));
    assert_eq!(holds.admit(&"chat", next(3)), Ok(()), "another topic");
    assert_eq!(holds.admit(&"news", first(4)), Ok(()), "from the first on");
    assert_eq!(holds.admit(&"news", next(5)), Ok(()));
    assert!(holds.admit(&"news", next(2)).is_err(), "checked again");
    holds.note(&"news", next(5), &refusal(Code::RateLimited));
    assert!(holds.admit(&"news", next(6)).is_err());
}

#[test]
fn drafts_before_a_refused_one_are_not_blocked_and_unblock_nothing() {
    let mut holds = Holds::new(10);
    holds.note(&"news", next(7), &refusal(Code::Overloaded));
    assert_eq!(holds.admit(&"news", next(6)), Ok(()));
    assert_eq!(holds.admit(&"news", first(5)), Ok(()));
    assert!(holds.admit(&"news", next(8)).is_err());
    holds.note(&"news", next(6), &refusal(Code::Overloaded));
    assert!(holds.admit(&"news", next(7)).is_err());
}

#[test]
fn a_draft_without_an_ack_neither_blocks_nor_is_blocked() {
    let without_ack = |number| Turn {
        expects_response: false,
        ..next(number)
    };
    let mut holds = Holds::new(10);
    holds.note(&"news", without_ack(1), &refusal(Code::StorageFull));
    assert_eq!(holds.admit(&"news", next(2)), Ok(()));
    holds.note(&"news", next(3), &refusal(Code::StorageFull));
    assert_eq!(holds.admit(&"news", without_ack(4)), Ok(()));
    assert!(holds.admit(&"news", next(5)).is_err());
}

#[test]
fn a_permanent_refusal_blocks_nothing() {
    let mut holds = Holds::new(10);
    holds.note(&"news", next(1), &refusal(Code::PayloadTooLarge));
    assert_eq!(holds.admit(&"news", next(2)), Ok(()));
}

#[test]
fn a_draft_that_a_new_token_may_allow_is_not_overtaken() {
    for code in [Code::TokenExpired, Code::Unauthenticated, Code::Forbidden] {
        let mut holds = Holds::new(10);
        holds.note(&"news", first(1), &refusal(code));
        let behind = holds.admit(&"news", next(2)).unwrap_err();
        assert_eq!((behind.code, behind.outcome), (code, Outcome::NotPlaced));
        assert_eq!(holds.admit(&"news", first(3)), Ok(()));
    }
}

#[test]
fn a_draft_after_an_unknown_outcome_fails_definitely() {
    let mut holds = Holds::new(10);
    holds.note(&"news", next(1), &refusal(Code::OutcomeUnknown));
    let behind = holds.admit(&"news", next(2)).unwrap_err();
    assert_eq!(behind.outcome, Outcome::NotPlaced);
    assert!(behind.is_retryable());
}

#[test]
fn an_outage_leaves_one_mark_per_topic_and_none_afterwards() {
    let mut holds = Holds::new(1_000);
    for number in 1..100 {
        assert_eq!(holds.admit(&"news", first(number)), Ok(()));
        holds.note(&"news", first(number), &refusal(Code::NoQuorum));
        holds.settle(&"news", number + 1);
        assert_eq!((holds.marks.len(), holds.ages.len()), (1, 1));
    }
    assert!(holds.admit(&"news", next(100)).is_err());
    assert_eq!(holds.admit(&"news", first(101)), Ok(()));
    // Draft 100 and later ones may still be checked again.
    holds.settle(&"news", 100);
    assert!(holds.admit(&"news", next(100)).is_err());
    assert_eq!(holds.admit(&"news", next(102)), Ok(()));
    holds.settle(&"news", 103);
    assert!(holds.marks.is_empty() && holds.ages.is_empty());
}

#[test]
fn the_oldest_mark_is_dropped_at_the_limit() {
    let mut holds = Holds::new(2);
    for (number, topic) in (1..).zip(["a", "b", "c"]) {
        holds.note(&topic, next(number), &refusal(Code::Overloaded));
    }
    assert_eq!(holds.admit(&"a", next(9)), Ok(()));
    assert!(holds.admit(&"b", next(9)).is_err() && holds.admit(&"c", next(9)).is_err());
}

#[test]
fn a_draft_behind_one_that_a_quota_has_refused_names_the_same_limit_and_tenant() {
    let limited = Refusal::for_publish(Code::RateLimited, "`t.acme` is too fast");
    let (mut holds, limited) = (Holds::new(10), limited.field("quota.rate"));
    holds.note(&"news", first(1), &limited);
    assert_eq!(holds.admit(&"news", next(2)), Err(limited));
}

#[test]
fn a_forbidden_topic_blocks_later_drafts_and_a_forbidden_name_does_not() {
    let mut holds = Holds::new(10);
    holds.note(&"board", next(1), &refusal(Code::Forbidden).field("set"));
    assert_eq!(holds.admit(&"board", next(2)), Ok(()));
    holds.note(&"board", next(2), &refusal(Code::Forbidden));
    assert!(holds.admit(&"board", next(3)).is_err());
}
