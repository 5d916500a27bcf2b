//! Tests of a followed topic, in isolation from links, pages and sessions.

use std::sync::Arc;

use super::*;
use crate::code::Code;
use crate::message::Message;
use crate::shard::tests::{World, draft, name, place};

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

/// Returns messages 1 to `count` of a topic.
fn messages(count: usize) -> Kept {
    let mut world = World::new();
    world.apply(place(vec![draft("news", "x"); count]));
    world.effects.placed[&name("news")].clone()
}

/// Returns the run that starts with message `from`, as a leader sends it.
fn run(all: &Kept, from: usize, to: usize) -> Run {
    Run {
        after: before(all, from),
        messages: all[from - 1..to].to_vec(),
    }
}

fn before(all: &Kept, from: usize) -> Position {
    match from {
        1 => all[0].position.before(),
        _ => all[from - 2].position,
    }
}

fn answer(all: &Kept, live: Live) -> Attached {
    Attached {
        id: crate::link::AttachId(0),
        term: Term(3),
        head: all[all.len() - 1].position,
        start: Position::NONE,
        exists: true,
        policy: Policy::default(),
        live,
    }
}

/// Returns a topic that is live on attachment 1, at index `at` of `all`.
fn live(all: &Kept, at: usize) -> Followed {
    let mut followed = Followed::default();
    assert!(followed.attach(1) && !followed.attach(2), "one is enough");
    let begin = Run {
        after: all[at - 1].position,
        messages: Vec::new(),
    };
    let effects = step(&mut followed, |followed, effects| {
        followed.attached(&1, answer(all, Live::Yes(begin)), &Whole, NOW, effects);
    });
    let served = [
        Effect::Served(1, Term(3)),
        Effect::SendRules,
        Effect::WakeSessions,
    ];
    assert_eq!(effects, served);
    followed
}

fn step(followed: &mut Followed, act: impl FnOnce(&mut Followed, &mut Effects)) -> Effects {
    let mut effects = Vec::new();
    act(followed, &mut effects);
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

fn page(all: &Kept, from: usize, to: usize) -> Page {
    Page {
        gap: None,
        messages: all[from - 1..to].to_vec(),
        head: all[all.len() - 1].position,
        start: Position::NONE,
    }
}

#[test]
fn runs_are_offered_once_and_a_hole_reattaches_at_the_last_position() {
    let all = messages(9);
    let mut followed = live(&all, 2);
    let mut came = |run| {
        step(&mut followed, |followed, effects| {
            followed.run(&1, run, &Whole, NOW, effects);
        })
    };
    assert_eq!(offered(&came(run(&all, 3, 4))), [3, 4]);
    assert_eq!(came(run(&all, 3, 4)), [], "it has them");
    let hole = came(run(&all, 7, 9));
    assert_eq!(hole, [Effect::Detach(1), Effect::Attach]);
    assert_eq!(came(run(&all, 5, 9)), [], "that attachment is over");
    assert_eq!(followed.resume(), Some(all[3].position));
    assert_eq!(followed.policy(), None, "no update of the rules arrives");
}

#[test]
fn a_relay_far_behind_reads_pages_and_attaches_at_the_head() {
    let all = messages(9);
    let mut followed = live(&all, 2);
    let reads = |at: usize, pages| Effect::Read {
        after: all[at - 1].position,
        pages,
    };
    let ended = step(&mut followed, |followed, effects| {
        followed.ended(&1, NODE, &Ended::Lagging, Redirect::default(), effects);
    });
    assert_eq!(ended, [reads(2, 0)]);
    let mut read = |pages, result| {
        step(&mut followed, |followed, effects| {
            followed.page(pages, result, &Whole, NOW, effects);
        })
    };
    let first = read(0, Ok(page(&all, 3, 5)));
    assert_eq!(
        (offered(&first), first.last()),
        (vec![3, 4, 5], Some(&reads(5, 1)))
    );
    let last = read(1, Ok(page(&all, 6, 9)));
    assert_eq!(
        (offered(&last), last.last()),
        (vec![6, 7, 8, 9], Some(&Effect::Attach))
    );
}

#[test]
fn a_hole_that_many_pages_do_not_fill_is_left_to_the_sessions() {
    let all = messages(9);
    let mut followed = live(&all, 1);
    step(&mut followed, |followed, effects| {
        followed.ended(&1, NODE, &Ended::Lagging, Redirect::default(), effects);
    });
    let last = step(&mut followed, |followed, effects| {
        followed.page(1, Ok(page(&all, 2, 3)), &Whole, NOW, effects);
    });
    assert_eq!(last[1..], [Effect::WakeSessions, Effect::Attach]);
    assert_eq!(followed.last(), Some(all[8].position));
    assert_eq!(followed.next(all[2].position), Next::Below);
}

#[test]
fn a_retry_is_delayed_only_if_no_other_leader_is_known() {
    let all = messages(1);
    let ends = |belief: Redirect| {
        let mut followed = live(&all, 1);
        step(&mut followed, |followed, effects| {
            let why = Ended::NotLeader(belief);
            followed.ended(&1, NODE, &why, belief, effects);
        })
    };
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
    let all = messages(1);
    let mut followed = live(&all, 1);
    let refused = step(&mut followed, |followed, effects| {
        let why = Ended::TopicNotFound;
        followed.ended(&1, NODE, &why, Redirect::default(), effects);
    });
    assert_eq!(refused, [Effect::SendNotFound]);
    assert!(followed.is_refused() && !followed.attach(2));
    assert!(followed.revive() && !followed.revive());
    assert!(followed.attach(2));
    assert_eq!(followed.forget(), Some(2));
    assert!(!followed.attach(3), "it is released permanently");
}

#[test]
fn a_failed_page_causes_a_pause_and_a_late_one_is_ignored() {
    let all = messages(9);
    let mut followed = live(&all, 2);
    let refusal = || Err(Refusal::new(Code::Overloaded, "not now"));
    let read = |followed: &mut Followed, result| {
        step(followed, |followed, effects| {
            followed.page(0, result, &Whole, NOW, effects);
        })
    };
    assert_eq!(read(&mut followed, refusal()), [], "it is live by now");
    let lost = step(&mut followed, |followed, effects| {
        followed.lost(&1, effects)
    });
    assert_eq!(lost, [Effect::Pause, Effect::Attach]);
    assert_eq!(
        read(&mut followed, refusal()),
        [Effect::Pause, Effect::Attach]
    );
}
