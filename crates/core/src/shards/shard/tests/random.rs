//! Property tests that apply random logs in different ways and require the same state.

use proptest::prelude::*;

use super::*;

/// Generates drafts with few topics, few keys and small limits, so that they interact often.
fn any_draft() -> impl Strategy<Value = Draft> {
    let parts = (
        0_u8..4,
        0_u8..3,
        prop::option::of(0_u8..4),
        0_u64..4_000,
        0_u8..6,
    );
    parts.prop_map(|(topic, payload, key, age, expect)| {
        let topic = format!("t{topic}");
        let payload = "p".repeat(usize::from(payload) * 40);
        let draft = match key {
            Some(key) => keyed(&topic, &payload, key.to_string()),
            None => draft(&topic, &payload),
        };
        Draft {
            key_age_ms: draft.key.as_ref().map_or(0, |_| age),
            expect: match expect {
                0 => Some(Position::NONE),
                1 => Some(pos(101, 2)),
                _ => None,
            },
            ..draft
        }
    })
}

fn any_layer() -> impl Strategy<Value = RuleLayer> {
    let parts = (
        1_u64..6,
        200_u64..2_000,
        1_u64..20_000,
        500_u64..5_000,
        any::<bool>(),
    );
    parts.prop_map(|(count, bytes, age, dedup, live)| RuleLayer {
        class: live.then_some(Class::Ephemeral).filter(|_| count == 1),
        retain_count: Some(count),
        retain_bytes: Some(bytes),
        retain_age: Some(Duration::from_millis(age)),
        dedup_age: Some(Duration::from_millis(dedup)),
        ..RuleLayer::default()
    })
}

fn any_command() -> impl Strategy<Value = Command> {
    let topic = || (0_u8..4).prop_map(|n| name(&format!("t{n}")));
    prop_oneof![
        12 => prop::collection::vec(any_draft(), 1..6).prop_map(place),
        2 => (topic(), any_layer()).prop_map(|(topic, own)| Command::Create { topic, own }),
        1 => (topic(), any_layer(), any::<bool>())
            .prop_map(|(topic, own, whole)| Command::SetOwn { topic, own, whole }),
        2 => topic().prop_map(|topic| Command::Delete { topic, epoch: None }),
        2 => (1_u64..30, any_layer(), 0_u8..3, 1_u64..9_000).prop_map(|(version, layer, pattern, after)| {
            let mut rules = table(version);
            let pattern = ["t1", "*", ">"][usize::from(pattern)];
            let after = (version % 4 > 0).then_some(Duration::from_millis(after));
            let layer = PatternRules::new(layer, after);
            assert!(rules.put(pattern.parse().unwrap(), layer));
            Command::SetRules(rules)
        }),
        1 => (topic(), 101_u64..110, 0_u64..10).prop_map(|(topic, epoch, through)| {
            Command::Trim { topic, epoch: Epoch(epoch), through: Offset(through) }
        }),
        1 => (0_u64..4_000).prop_map(Command::TrimTo),
        1 => (1_u32..10).prop_map(Command::ReserveEpochs),
        4 => Just(Command::Tick),
        1 => Just(Command::Repair { seconds: 0 }),
    ]
}

pub(super) fn any_log() -> impl Strategy<Value = Vec<Entry>> {
    let steps = prop::collection::vec((any_command(), 0_u64..3_000), 1..60);
    steps.prop_map(|steps| {
        let mut running_ms = 0;
        let mut log = vec![Entry {
            running_ms,
            command: begin(IN_MEMORY),
        }];
        for (command, later) in steps {
            running_ms += later;
            log.push(Entry {
                running_ms,
                command,
            });
        }
        log
    })
}

fn apply(shard: &mut Shard, from: usize, log: &[Entry]) -> Vec<(Outcome, Effects)> {
    let entries = log.iter().enumerate();
    entries
        .map(|(n, entry)| shard.apply(at(from + n), entry))
        .collect()
}

fn blocks(shard: &Shard) -> Vec<Block> {
    shard.freeze().collect()
}

/// Reads every topic from every relevant position.
fn reads(shard: &Shard) -> Vec<String> {
    let mut all = Vec::new();
    let epochs = [0, 99, 100].into_iter().chain(101..115);
    for (topic, epoch) in (0..5).flat_map(|n| epochs.clone().map(move |e| (format!("t{n}"), e))) {
        for offset in [0, 1, 2, 5, 9] {
            let since = Since::After(pos(epoch, offset));
            let page = shard.page(&name(&topic), pos(epoch, offset), 3, 500);
            all.push(format!("{page:?}"));
            for poll in [false, true] {
                let resumed = shard.resume_from(&name(&topic), since, poll, Term(1));
                all.push(format!("{resumed:?}"));
            }
        }
    }
    all
}

/// Checks the invariants of every resume response (C13, C15, C18).
fn honest(shard: &Shard, topic: &str, from: Position, poll: bool) -> Result<(), TestCaseError> {
    let topic = name(topic);
    let Ok(resumed) = shard.resume_from(&topic, Since::After(from), poll, Term(1)) else {
        return Ok(());
    };
    prop_assert!(resumed.start <= resumed.head.next());
    match resumed.answer {
        Answer::Recovered(begin) => prop_assert_eq!(begin, from),
        Answer::Gap(gap) => {
            prop_assert_eq!(gap.from, from);
            prop_assert!(gap.to <= resumed.head);
            prop_assert_eq!(gap.to < from, gap.reason == GapReason::PositionAhead);
            prop_assert!(gap.to != from);
        }
        Answer::Latest => prop_assert!(false, "a position was presented"),
    }
    // A reader that starts where the response says gets no further gap and no hole.
    let begin = resumed.begin();
    let again = shard
        .resume_from(&topic, Since::After(begin), poll, Term(1))
        .unwrap();
    prop_assert_eq!(again.answer, Answer::Recovered(begin));
    let page = shard.page(&topic, begin, 1_000, u64::MAX).unwrap();
    prop_assert_eq!(page.gap, None);
    let mut last = begin;
    for message in &page.messages {
        let first = last.epoch < message.position.epoch;
        let wanted = if first {
            message.position.stream_start()
        } else {
            last
        };
        prop_assert_eq!(message.position, wanted.next());
        last = message.position;
    }
    if resumed.exists {
        prop_assert_eq!(last.max(resumed.head), resumed.head);
        prop_assert!(page.messages.is_empty() || last == resumed.head);
    }
    Ok(())
}

proptest! {
    #[test]
    fn a_snapshot_at_any_point_changes_nothing(log in any_log(), cut in 0_usize..60) {
        let cut = cut.min(log.len());
        let mut whole = Shard::new(SHARDS);
        let applied_outcomes = apply(&mut whole, 0, &log);
        let mut first = Shard::new(SHARDS);
        apply(&mut first, 0, &log[..cut]);
        let mut second = Shard::restore(SHARDS, blocks(&first)).unwrap();
        let rest = apply(&mut second, cut, &log[cut..]);
        prop_assert_eq!(&applied_outcomes[cut..], &rest[..]);
        prop_assert_eq!(whole.chain(), second.chain());
        prop_assert_eq!(whole.bytes(), second.bytes());
        prop_assert_eq!(blocks(&whole), blocks(&second));
        prop_assert_eq!(reads(&whole), reads(&second));
        let now = whole.running_ms();
        prop_assert_eq!(
            whole.needs_tick(now + 1_000),
            second.needs_tick(now + 1_000)
        );
    }

    #[test]
    fn a_batch_equals_its_drafts_applied_in_order(log in any_log()) {
        let mut whole = Shard::new(SHARDS);
        let mut single = Shard::new(SHARDS);
        for (n, entry) in log.iter().enumerate() {
            let (outcome, effects) = whole.apply(at(n), entry);
            let Command::Place(batch) = &entry.command else {
                prop_assert_eq!(single.apply(at(n), entry), (outcome, effects));
                continue;
            };
            let mut outcomes = Vec::new();
            let mut placed = std::collections::BTreeMap::<_, Vec<_>>::new();
            for draft in &batch.drafts {
                let one = Entry { command: place(vec![draft.clone()]), ..entry.clone() };
                let (Outcome::Placed(draft_outcome), effects) = single.apply(at(n), &one) else {
                    panic!("drafts have results");
                };
                outcomes.extend(draft_outcome);
                for (topic, run) in effects.placed {
                    placed.entry(topic).or_default().extend(run);
                }
            }
            prop_assert_eq!(outcome, Outcome::Placed(outcomes));
            prop_assert_eq!(effects.placed, placed);
        }
        let rows = |shard: &Shard| {
            let rows = blocks(shard).into_iter();
            rows.filter(|b| !matches!(b, Block::Header(_) | Block::End(_))).collect::<Vec<_>>()
        };
        prop_assert_eq!(rows(&whole), rows(&single));
        prop_assert_eq!(reads(&whole), reads(&single));
    }

    #[test]
    fn every_resume_response_is_correct(
        mut log in any_log(),
        level in IN_MEMORY..=crate::level::KNOWN,
    ) {
        log[0].command = begin(level);
        let mut shard = Shard::new(SHARDS);
        apply(&mut shard, 0, &log);
        for (topic, epoch) in (0..5).flat_map(|t| (98..130).map(move |e| (format!("t{t}"), e))) {
            for offset in [0, 1, 2, 3, 8] {
                honest(&shard, &topic, pos(epoch, offset), false)?;
                honest(&shard, &topic, pos(epoch, offset), true)?;
            }
        }
    }

    #[test]
    fn slots_and_keys_match_a_simple_model(log in any_log()) {
        let mut shard = Shard::new(SHARDS);
        let mut slots = std::collections::BTreeMap::new();
        // Maps (topic, epoch, key) to its position, its content and the end of its window.
        let mut keys = std::collections::BTreeMap::new();
        let mut heads = std::collections::BTreeMap::<TopicName, Position>::new();
        for (n, entry) in log.iter().enumerate() {
            let (outcome, _) = shard.apply(at(n), entry);
            let now = entry.running_ms;
            let (Command::Place(batch), Outcome::Placed(outcomes)) = (&entry.command, outcome) else {
                continue;
            };
            for (draft, draft_outcome) in batch.drafts.iter().zip(outcomes) {
                let topic = draft.topic.clone();
                let known = |position: Position| (topic.clone(), position.epoch, draft.key.clone());
                match draft_outcome {
                    DraftOutcome::Placed { position, dedup_remaining_ms } => {
                        let last = heads.insert(topic.clone(), position);
                        prop_assert!(last.is_none_or(|last| last < position), "C18");
                        let same = last.filter(|last| last.epoch == position.epoch);
                        let next = same.map_or(position, Position::next);
                        prop_assert_eq!(position, next, "dense");
                        let other = slots.insert((topic.clone(), position), draft.content.clone());
                        prop_assert_eq!(other, None, "C1");
                        if let Some(left) = dedup_remaining_ms {
                            let row = (position, draft.content.clone(), now + left);
                            let old = keys.insert(known(position), row);
                            prop_assert!(old.is_none_or(|(_, _, end)| end <= now), "C10");
                        }
                    }
                    DraftOutcome::Duplicate { position, .. } => {
                        let (slot, content, _) = &keys[&known(position)];
                        prop_assert_eq!((*slot, content), (position, &draft.content), "C10");
                    }
                    DraftOutcome::Refused(_) | DraftOutcome::Ephemeral => {}
                }
            }
        }
        for topic in shard.freeze().dump() {
            for record in topic.records {
                let slot = (topic.name.clone(), record.message.position);
                // A repair gives messages a new epoch. All others keep their position.
                if let Some(content) = slots.get(&slot) {
                    prop_assert_eq!(content, &record.message.content, "C1 C6");
                }
            }
        }
    }
}
