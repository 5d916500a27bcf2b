//! The fixture of the scheduler's tests: a node that leads two shards, and whose effects wait until
//! the test completes them.

mod batches;
mod hooks;
mod push;
mod random;

use super::*;
use crate::hook::Hook;
use crate::message::Draft;
use crate::outbound::{HookBody, PushResult};
use crate::push::device::{Device, DeviceChange};
use crate::rule::PatternRules;
use crate::shard::tests::World;
use crate::shard::{Batch, Command};
use crate::testing::{device, draft, hook, topic};

const HOOK: HookId = HookId(1);
const SHARD: ShardId = ShardId(0);
const OK: SendResult = SendResult::Accepted;
/// The random number that leaves a backoff unchanged.
const NO_JITTER: u64 = 200;

fn failure() -> SendResult {
    SendResult::Retry {
        error: "503".to_owned(),
        after: None,
    }
}

/// Reads `!TAG` as a notification that lives for an hour. The tag may be empty.
fn parse(payload: &[u8]) -> Option<Notification> {
    let tag = str::from_utf8(payload.strip_prefix(b"!")?).ok();
    let tag = tag.filter(|tag| !tag.is_empty()).map(str::to_owned);
    Some(Notification {
        tag,
        ttl_s: 3_600,
        ..Notification::new("Hello")
    })
}

struct Cluster {
    worlds: [World; 2],
    serves: bool,
}

impl Shards for Cluster {
    fn read(&self, shard: ShardId) -> Option<Box<dyn Deref<Target = Shard> + '_>> {
        Some(Box::new(&self.worlds[shard.0 as usize].shard))
    }

    fn serves(&self, _: ShardId) -> bool {
        self.serves
    }
}

struct Node {
    cluster: Cluster,
    scheduler: OutboundScheduler,
    hooks: Hooks,
    now_ms: u64,
    /// Pages that are read but not returned yet.
    pages: Vec<Input>,
    commits: Vec<(LeadId, Vec<Advance>)>,
    posts: Vec<(Ticket, HookRequest)>,
    pushes: Vec<(Ticket, PushRequest)>,
    events: Vec<PushEvent>,
    others: Vec<Effect>,
}

impl Node {
    fn new() -> Self {
        let mut node = Self {
            cluster: Cluster {
                worlds: [World::new(), World::new()],
                serves: true,
            },
            scheduler: OutboundScheduler::new(parse, false),
            hooks: Hooks::default(),
            now_ms: 0,
            pages: Vec::new(),
            commits: Vec::new(),
            posts: Vec::new(),
            pushes: Vec::new(),
            events: Vec::new(),
            others: Vec::new(),
        };
        node.fail_over();
        node
    }

    fn with_hook() -> Self {
        let mut node = Self::new();
        node.hooks.version = HOOK.0;
        node.hooks.rows.insert(HOOK, hook("all", &[">"], &[]));
        node.scheduler.set_hooks(&node.hooks);
        for shard in [SHARD, ShardId(1)] {
            node.apply(shard, Command::SetHooks(node.hooks.table()));
        }
        node
    }

    fn edit_hook(&mut self, edit: impl FnOnce(&mut Hook)) {
        edit(self.hooks.rows.get_mut(&HOOK).unwrap());
        self.scheduler.set_hooks(&self.hooks);
    }

    fn set_push_after(&mut self, delay: &str) {
        let mut rules = PatternRules::default();
        rules.push_after = delay.parse().ok();
        self.cluster.worlds[0].rules(">", rules);
        self.apply(SHARD, Command::Tick);
    }

    fn register(&mut self, device: Device) -> DeviceId {
        let id = device.address.id();
        self.apply(SHARD, Command::SetDevices(vec![DeviceChange::Set(device)]));
        id
    }

    fn shard(&self) -> &Shard {
        &self.cluster.worlds[0].shard
    }

    fn now(&self) -> Duration {
        Duration::from_millis(self.now_ms)
    }

    fn with<T>(&mut self, act: impl FnOnce(&mut OutboundScheduler, &mut Context<'_>) -> T) -> T {
        let mut cx = Context {
            shards: &self.cluster,
            now: self.now(),
            wall_ms: self.now_ms,
            effects: Vec::new(),
        };
        let result = act(&mut self.scheduler, &mut cx);
        for effect in cx.effects {
            match effect {
                Effect::Read(ticket, query) => {
                    let shard = self.cluster.read(query.shard).unwrap();
                    let page = shard.page(&query.topic, query.after, query.limit, query.bytes);
                    self.pages.push(Input::Page(ticket, Ok(page.unwrap())));
                }
                Effect::Post(ticket, request) => self.posts.push((ticket, request)),
                Effect::Push(ticket, request) => self.pushes.push((ticket, request)),
                Effect::Commit(id, steps) => self.commits.push((id, steps)),
                Effect::Report(event) => self.events.push(event),
                Effect::Pause(..) | Effect::Remove(_) | Effect::Drained(_) => {
                    self.others.push(effect)
                }
            }
        }
        result
    }

    fn input(&mut self, input: Input) {
        self.with(|scheduler, cx| scheduler.on_input(cx, input));
    }

    fn apply(&mut self, shard: ShardId, command: Command) {
        let world = &mut self.cluster.worlds[shard.0 as usize];
        world.apply(command);
        let backlogged = std::mem::take(&mut world.effects.backlogged);
        self.with(|scheduler, cx| scheduler.on_applied(cx, shard, backlogged));
    }

    fn place(&mut self, shard: ShardId, draft: Draft) {
        self.apply(
            shard,
            Command::Place(Batch {
                wall_ms: self.now_ms,
                drafts: vec![draft],
            }),
        );
    }

    fn publish(&mut self, name: &str, payload: &str) -> Position {
        self.place(SHARD, draft(name, payload));
        self.shard().head(&topic(name)).unwrap()
    }

    fn delete(&mut self, name: &str) {
        self.apply(
            SHARD,
            Command::Delete {
                topic: topic(name),
                epoch: None,
            },
        );
    }

    /// Replaces the leader with one that has only a checkpoint.
    fn fail_over(&mut self) {
        self.cluster.worlds.iter_mut().for_each(World::restart);
        (self.pages, self.commits, self.posts, self.pushes) = Default::default();
        self.scheduler = OutboundScheduler::new(parse, false);
        self.scheduler.set_hooks(&self.hooks);
        for shard in [SHARD, ShardId(1)] {
            self.with(|scheduler, cx| scheduler.start(cx, shard));
        }
    }

    fn commit(&mut self) {
        for (id, steps) in std::mem::take(&mut self.commits) {
            self.apply(id.shard, Command::Advance(steps));
            self.input(Input::Committed(id));
        }
    }

    /// Completes all reads and commits. Returns the time of the next poll.
    fn settle(&mut self) -> Option<Duration> {
        for _ in 0..100_000 {
            let due = self.with(OutboundScheduler::poll);
            if self.pages.is_empty()
                && self.commits.is_empty()
                && due.is_none_or(|due| due > self.now())
            {
                return due;
            }
            std::mem::take(&mut self.pages)
                .into_iter()
                .for_each(|page| self.input(page));
            self.commit();
        }
        panic!("the scheduler never waits");
    }

    /// Lets time pass, and polls only when asked to. `respond` returns true if it has done something.
    fn run(&mut self, ms: u64, mut respond: impl FnMut(&mut Self) -> bool) {
        let end = self.now_ms + ms;
        loop {
            let due = self
                .settle()
                .map_or(u64::MAX, |due| due.as_micros().div_ceil(1_000) as u64);
            if !respond(self) {
                self.now_ms = due.min(end);
                if due > end {
                    return;
                }
            }
        }
    }

    /// Runs with a hook that responds at once, or never for `None`. Returns the times and requests
    /// that got a response.
    fn run_hook(
        &mut self,
        ms: u64,
        respond: impl Fn(&HookRequest) -> Option<SendResult>,
    ) -> Vec<(u64, HookRequest)> {
        self.run_mock(ms, |node| &mut node.posts, respond)
    }

    /// Like [`Self::run_hook`], for a push provider.
    fn run_push(
        &mut self,
        ms: u64,
        respond: impl Fn(&PushRequest) -> Option<SendResult>,
    ) -> Vec<(u64, PushRequest)> {
        self.run_mock(ms, |node| &mut node.pushes, respond)
    }

    fn run_mock<R>(
        &mut self,
        ms: u64,
        requests: impl Fn(&mut Self) -> &mut Vec<(Ticket, R)>,
        respond: impl Fn(&R) -> Option<SendResult>,
    ) -> Vec<(u64, R)> {
        let mut log = Vec::new();
        self.run(ms, |node| {
            let before = log.len();
            for (ticket, request) in std::mem::take(requests(node)) {
                if let Some(result) = respond(&request) {
                    node.input(Input::Response(ticket, result, NO_JITTER));
                    log.push((node.now_ms, request));
                } else {
                    requests(node).push((ticket, request));
                }
            }
            log.len() > before
        });
        log
    }

    fn status(&mut self) -> OutboundStatus {
        self.with(|scheduler, cx| scheduler.status(cx, SHARD))
            .unwrap()
    }

    /// Checks that no cursor and no timer is left.
    #[track_caller]
    fn assert_idle(&mut self) {
        assert_eq!(self.settle(), None);
        let shard = self.shard();
        assert_eq!(shard.hook_backlog(HOOK).lag, 0);
        assert_eq!(
            shard.push_cursors(None).count() + shard.device_cursors().count(),
            0
        );
    }
}

#[test]
fn a_node_without_hooks_or_devices_has_nothing_to_do() {
    let mut node = Node::new();
    node.publish("a", "!");
    assert_eq!(node.with(OutboundScheduler::poll), None);
    assert!(node.pages.is_empty() && !node.scheduler.has_hooks());
}
