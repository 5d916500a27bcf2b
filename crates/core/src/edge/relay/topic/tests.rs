//! Tests of a followed topic, in isolation from links, pages and sessions.

use std::sync::Arc;

use super::*;
use crate::code::Code;
use crate::end::EndReason;
use crate::message::{Action, Content, Message};
use crate::testing::message;

const NODE: NodeId = NodeId(1);
const NOW: Duration = Duration::from_secs(1);

type Kept = Vec<Arc<Message>>;
type Followed = FollowedTopic<u64, Kept>;
type Effects = Vec<Effect<u64, Kept>>;

struct Whole;

impl RunStorage for Whole {
    type Run = Kept;
    const PAGES: u32 = 2;

    fn keep(&self, _: Span, run: Run) -> (Kept, u64) {
        let bytes = run.cost();
        (run.messages, bytes)
    }
}

fn at(offset: u64) -> Position {
    Position::new(7, offset)
}

fn messages(from: u64, to: u64) -> Kept {
    (from..=to).map(|offset| message(at(offset), "x")).collect()
}

/// Returns the run that starts with message `from`, as a leader sends it.
fn run(from: u64, to: u64) -> Run {
    Run {
        after: at(from - 1),
        messages: messages(from, to),
    }
}

/// Returns the response to an attach at the head, which has this offset.
fn attached_at(offset: u64) -> Attached {
    Attached {
        id: crate::link::AttachId(0),
        term: Term(3),
        head: at(offset),
        start: Position::NONE,
        exists: true,
        policy: Policy::default(),
        live: Live::Yes(run(offset + 1, offset)),
        last_deletion: 0,
        end: None,
    }
}

/// Returns a topic that is live on attachment 1, after this offset.
fn live(offset: u64) -> Followed {
    let mut followed = Followed::default();
    assert!(followed.attach(1) && !followed.attach(2), "one is enough");
    let mut effects = Vec::new();
    followed.attached(&1, attached_at(offset), &Whole, NOW, &mut effects);
    let served = [
        Effect::Served(1, Term(3)),
        Effect::SendRules,
        Effect::WakeSessions,
    ];
    assert_eq!(effects, served);
    followed
}

fn receive(followed: &mut Followed, run: Run) -> Effects {
    let mut effects = Vec::new();
    followed.run(&1, run, &Whole, NOW, &mut effects);
    effects
}

fn end(followed: &mut Followed, why: &Ended, known: Redirect) -> Effects {
    let mut effects = Vec::new();
    followed.ended(&1, NODE, why, known, &mut effects);
    effects
}

fn read(followed: &mut Followed, pages: u32, result: Result<Page, Refusal>) -> Effects {
    let mut effects = Vec::new();
    followed.page(pages, result, &Whole, NOW, &mut effects);
    effects
}

/// Returns the offsets that are offered to sessions.
fn offered(effects: &Effects) -> Vec<u64> {
    let mut offsets = Vec::new();
    for effect in effects {
        if let Effect::Offer(Block::Run(_, run)) = effect {
            offsets.extend(run.iter().map(|message| message.position.offset.0));
        }
    }
    offsets
}

#[test]
fn a_deletion_empties_the_tail_but_keeps_its_position() {
    let mut followed = live(0);
    receive(&mut followed, run(1, 3));
    let deletion = LastDeletion {
        index: 50,
        head: at(3),
    };
    // A reader that has asked the leader does not wait for the link to report the deletion.
    assert_eq!(followed.next_after(at(1), deletion), Next::Below);
    assert_eq!(followed.next_after(at(3), deletion), Next::Head);

    end(&mut followed, &Ended::StreamEnded, Redirect::default());
    assert!(followed.attach(2));
    let attached = Attached {
        id: crate::link::AttachId(1),
        live: Live::Yes(run(4, 4)),
        last_deletion: 50,
        ..attached_at(4)
    };
    let mut effects = Vec::new();
    followed.attached(&2, attached, &Whole, NOW, &mut effects);
    assert_eq!(offered(&effects), [4]);
    assert_eq!(followed.next(at(1)), Next::Below);
    assert_eq!(followed.resume_from(at(1)), None);
    assert_eq!(followed.resume_from(at(3)).unwrap().last_deletion, 50);
}

#[test]
fn filling_a_hole_continues_after_a_page_that_has_only_a_deleted_message() {
    let mut followed = live(3);
    end(&mut followed, &Ended::Lagging, Redirect::default());
    let gap = crate::gap::Gap::new(GapReason::Deleted, at(3), at(4));
    let only_gap = Page {
        gap: Some(gap),
        last_deletion: 50,
        ..page(5, 4)
    };
    let next = Effect::Read {
        after: at(4),
        pages: 1,
    };
    let effects = read(&mut followed, 0, Ok(only_gap));
    assert_eq!(effects, [Effect::Offer(Block::Gap(gap)), next]);
}

/// Returns a page of a topic whose head is at offset 9.
fn page(from: u64, to: u64) -> Page {
    Page {
        start: Position::NONE,
        ..crate::testing::page(messages(from, to), at(9))
    }
}

#[test]
fn runs_are_offered_once_and_a_hole_reattaches_at_the_last_position() {
    let mut followed = live(2);
    let mut came = |run| receive(&mut followed, run);
    assert_eq!(offered(&came(run(3, 4))), [3, 4]);
    assert_eq!(came(run(3, 4)), [], "it has them");
    let hole = came(run(7, 9));
    assert_eq!(hole, [Effect::Detach(1), Effect::Attach]);
    assert_eq!(came(run(5, 9)), [], "that attachment is over");
    assert_eq!(followed.resume(), Some(at(4)));
    assert_eq!(followed.policy(), None, "no update of the rules arrives");
}

#[test]
fn a_relay_far_behind_reads_pages_and_attaches_at_the_head() {
    let mut followed = live(2);
    let reads = |offset, pages| Effect::Read {
        after: at(offset),
        pages,
    };
    let ended = end(&mut followed, &Ended::Lagging, Redirect::default());
    assert_eq!(ended, [reads(2, 0)]);
    let first = read(&mut followed, 0, Ok(page(3, 5)));
    assert_eq!(
        (offered(&first), first.last()),
        (vec![3, 4, 5], Some(&reads(5, 1)))
    );
    let last = read(&mut followed, 1, Ok(page(6, 9)));
    assert_eq!(
        (offered(&last), last.last()),
        (vec![6, 7, 8, 9], Some(&Effect::Attach))
    );
}

#[test]
fn a_hole_that_many_pages_do_not_fill_is_left_to_the_sessions() {
    let mut followed = live(1);
    end(&mut followed, &Ended::Lagging, Redirect::default());
    let last = read(&mut followed, 1, Ok(page(2, 3)));
    assert_eq!(last[1..], [Effect::WakeSessions, Effect::Attach]);
    assert_eq!(followed.last(), Some(at(9)));
    assert_eq!(followed.next(at(3)), Next::Below);
}

#[test]
fn a_retry_is_delayed_only_if_no_other_leader_is_known() {
    let ends = |known| end(&mut live(1), &Ended::NotLeader(known), known);
    let led = |leader, term| Redirect {
        leader,
        term: Term(term),
    };
    assert_eq!(ends(led(Some(NodeId(2)), 4)), [Effect::Attach]);
    let again = [Effect::Pause, Effect::Attach];
    assert_eq!(ends(led(Some(NODE), 4)), again);
    assert_eq!(ends(led(None, 0)), again);
}

#[test]
fn a_refused_topic_is_attached_again_for_the_next_subscriber() {
    let mut followed = live(1);
    let refused = end(&mut followed, &Ended::TopicNotFound, Redirect::default());
    assert_eq!(refused, [Effect::SendNotFound]);
    assert!(followed.is_refused() && !followed.attach(2));
    assert!(followed.revive() && !followed.revive());
    assert!(followed.attach(2));
    assert_eq!(followed.forget(), Some(2));
    assert!(!followed.attach(3), "it is released permanently");
}

#[test]
fn a_failed_page_causes_a_pause_and_a_late_one_is_ignored() {
    let mut followed = live(2);
    let refusal = || Err(Refusal::new(Code::Overloaded, "not now"));
    assert_eq!(read(&mut followed, 0, refusal()), [], "it is live by now");
    let mut lost = Vec::new();
    followed.lost(&1, &mut lost);
    assert_eq!(lost, [Effect::Pause, Effect::Attach]);
    assert_eq!(
        read(&mut followed, 0, refusal()),
        [Effect::Pause, Effect::Attach]
    );
}

#[test]
fn an_end_comes_from_the_last_message_or_from_the_leader() {
    let stopped = Some(EndReason::Stopped);
    let mut followed = live(0);
    let mut last = run(1, 2);
    Arc::make_mut(&mut last.messages[1]).content = Content::empty(Action::End(EndReason::Stopped));
    receive(&mut followed, last);
    assert_eq!(followed.end(), TopicEnd::at(at(2), stopped));
    assert_eq!(followed.resume_from(at(1)).unwrap().end, stopped);

    // The second leader has a copy in which the topic is open.
    for (attachment, end) in [(2, stopped), (3, None)] {
        followed.restart(&mut Vec::new());
        assert!(followed.attach(attachment));
        let attached = Attached {
            end,
            ..attached_at(2)
        };
        followed.attached(&attachment, attached, &Whole, NOW, &mut Vec::new());
        assert_eq!(followed.resume_from(at(2)).unwrap().end, end);
    }
}
