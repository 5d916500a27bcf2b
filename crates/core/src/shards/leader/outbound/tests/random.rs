//! H1, H2, P1 and P2, with reads, responses, commits and failovers in a random order.

use proptest::prelude::*;

use super::*;

const TOPICS: [&str; 2] = ["a", "b"];
const DEVICES: u64 = 4;
const DELAY_MS: u64 = 1_000;

/// A device, or `None` for the hook, and a topic.
type LaneName = (Option<DeviceId>, TopicName);

/// What the receivers have been promised.
#[derive(Default)]
struct Oracle {
    /// The messages that each lane has not accepted yet.
    owed: BTreeMap<LaneName, BTreeSet<Position>>,
    published_ms: BTreeMap<Position, u64>,
    /// The devices that P2 allows to miss messages.
    failed: BTreeSet<Option<DeviceId>>,
}

impl Oracle {
    fn publish(&mut self, node: &mut Node, name: &str, is_notification: bool) {
        let position = node.publish(name, if is_notification { "!" } else { "hi" });
        self.published_ms.insert(position, node.now_ms);
        let devices = node
            .shard()
            .followers(&topic(name), None)
            .filter(|_| is_notification);
        for receiver in devices.map(|(id, _)| Some(id)).chain([None]) {
            self.owed
                .entry((receiver, topic(name)))
                .or_default()
                .insert(position);
        }
    }

    fn accept(&mut self, lane: LaneName, position: Position) {
        let may_skip = self.failed.contains(&lane.0);
        let owed = self.owed.entry(lane).or_default();
        let mut rest = owed.split_off(&position);
        assert!(
            owed.is_empty() || (may_skip && rest.len() >= 10),
            "{position} overtook {owed:?}"
        );
        rest.remove(&position);
        *owed = rest;
    }

    fn respond_to_post(&mut self, node: &mut Node, pick: usize, is_ok: bool) -> Option<()> {
        let (ticket, request) = take(&mut node.posts, pick)?;
        if is_ok
            && let HookBody::Items {
                topic, messages, ..
            } = request.body
        {
            messages
                .iter()
                .for_each(|one| self.accept((None, topic.clone()), one.position));
        }
        node.input(Input::Response(
            ticket,
            if is_ok { OK } else { failure() },
            pick as u64,
        ));
        Some(())
    }

    fn respond_to_push(&mut self, node: &mut Node, pick: usize, is_ok: bool) -> Option<()> {
        let (ticket, request) = take(&mut node.pushes, pick)?;
        let id = Some(request.address.id());
        assert!(node.now_ms >= self.published_ms[&request.position] + DELAY_MS);
        if is_ok {
            self.accept((id, request.topic), request.position);
        } else {
            self.failed.insert(id);
        }
        node.input(Input::Response(
            ticket,
            if is_ok { OK } else { failure() },
            pick as u64,
        ));
        Some(())
    }

    fn step(&mut self, node: &mut Node, kind: u8, pick: usize) -> Option<()> {
        let (name, number) = (TOPICS[pick % 2], pick as u64 % DEVICES);
        match kind {
            0..12 => self.publish(node, name, pick < 800),
            12..24 => self.respond_to_post(node, pick, pick < 700)?,
            24..44 => self.respond_to_push(node, pick, pick < 850)?,
            44..68 => match take(&mut node.pages, pick)? {
                Input::Page(ticket, _) if pick < 50 => {
                    node.input(Input::Page(ticket, Err("busy".to_owned())))
                }
                page @ (Input::Page(..)
                | Input::Response(..)
                | Input::Committed(_)
                | Input::Removed(_)) => node.input(page),
            },
            68..75 => node.commit(),
            // A commit may take several entries, and its leader learns of each later than the shard.
            75..78 => {
                let (id, steps) = node.commits.first_mut()?;
                let (shard, part) = (id.shard, steps.drain(..pick % (steps.len() + 1)).collect());
                node.apply(shard, Command::Advance(part));
            }
            78..90 => node.now_ms += pick as u64,
            90..93 => _ = node.register(device("anna", number, &TOPICS)),
            93 => {
                let id = node.register(device("anna", number, &[]));
                self.owed.retain(|lane, _| lane.0 != Some(id));
            }
            94 if pick < 400 => {
                node.delete(name);
                self.owed.retain(|lane, _| lane.1.as_str() != name);
            }
            95 if pick < 200 => {
                node.set_push_after("off");
                node.set_push_after("1s");
                self.owed.retain(|lane, _| lane.0.is_none());
            }
            96 => node.fail_over(),
            // The same node leads again, and still gets the results of its earlier leadership.
            97 => {
                node.commits.clear();
                node.scheduler.stop(SHARD, node.now());
                node.with(|scheduler, cx| scheduler.start(cx, SHARD));
            }
            _ => node.cluster.serves = pick < 850,
        }
        Some(())
    }
}

fn take<T>(all: &mut Vec<T>, pick: usize) -> Option<T> {
    Some(all.remove(pick.checked_rem(all.len())?))
}

proptest! {
    #[test]
    fn every_receiver_gets_what_it_is_owed_in_order(
        batch in 1..4_u32,
        parallel in 1..4_u32,
        steps in prop::collection::vec((0..100_u8, 0..1_000_usize), 0..600),
    ) {
        let (mut node, mut oracle) = (Node::with_hook(), Oracle::default());
        node.edit_hook(|hook| (hook.batch, hook.parallel) = (batch, parallel));
        node.set_push_after("1s");
        node.register(device("anna", 0, &TOPICS));
        for (kind, pick) in steps {
            oracle.step(&mut node, kind, pick);
            node.with(OutboundScheduler::poll);
            prop_assert!(node.posts.len() <= parallel as usize);
        }
        node.cluster.serves = true;
        node.run(300_000, |node| {
            let post = oracle.respond_to_post(node, 0, true);
            post.or(oracle.respond_to_push(node, 0, true)).is_some()
        });
        prop_assert!(oracle.owed.values().all(BTreeSet::is_empty), "{:?}", oracle.owed);
        node.assert_idle();
    }
}
