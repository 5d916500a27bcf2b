//! The shard to which the leaders propose presence events. It checks H4 on each event that it writes.

use std::collections::{BTreeMap, BTreeSet};

use fanfare_core::hook::{HookFilter, HookId, HookTable};
use fanfare_core::id::Term;
use fanfare_core::level::OUTBOUND;
use fanfare_core::message::Content;
use fanfare_core::presence::{EventBudget, Rooms};
use fanfare_core::shard::{At, Command, Entry, Secret, Shard};
use serde_json::Value;

pub(crate) struct Log {
    shard: Shard,
    /// The number of applied entries.
    pub(crate) entries: u64,
    pub(crate) in_flight: Option<Command>,
    pub(crate) budget: EventBudget,
    /// The members according to the events, or `None` if the room is vacant.
    pub(crate) room: Option<BTreeSet<String>>,
    events: Vec<String>,
    /// The hooks and the budget that the leader last saw.
    seen: Option<(u64, bool)>,
}

impl Log {
    /// Creates a shard without hooks.
    pub(crate) fn new() -> Self {
        let mut log = Self {
            shard: Shard::new(1),
            entries: 0,
            in_flight: None,
            budget: EventBudget {
                bytes: 4_096,
                allows_arrivals: true,
            },
            room: None,
            events: Vec::new(),
            seen: None,
        };
        log.apply(Command::Begin {
            epoch_counter: 1,
            secret: Secret([7; 32]),
            level: OUTBOUND,
        });
        log
    }

    /// Replaces the only hook.
    pub(crate) fn watch(&mut self, pattern: &str) {
        let (version, presence) = (self.entries, vec![pattern.parse().unwrap()]);
        let filter = HookFilter {
            topics: Vec::new(),
            presence,
            ends: Vec::new(),
        };
        let rows = BTreeMap::from([(HookId(version), filter)]);
        self.apply(Command::SetHooks(HookTable { version, rows }));
        self.room = None;
    }

    /// Loses the entry that is in flight.
    pub(crate) fn elect(&mut self) {
        (self.in_flight, self.seen) = (None, None);
    }

    /// Lets the leader propose an entry, if anything would wake its task.
    pub(crate) fn propose(&mut self, leader: &mut Rooms) {
        let state = (self.shard.hooks().version, self.budget.allows_arrivals);
        if self.in_flight.is_none()
            && (self.seen.replace(state) != Some(state) || leader.has_events())
        {
            let rooms = leader.next_events(&self.shard, self.budget);
            self.in_flight = (!rooms.is_empty()).then_some(Command::Announce { wall_ms: 0, rooms });
        }
    }

    /// Applies the entry that is in flight, and returns it.
    pub(crate) fn commit(&mut self) -> Option<Command> {
        self.in_flight
            .take()
            .inspect(|command| self.apply(command.clone()))
    }

    /// Commits everything that the leader has to propose.
    pub(crate) fn flush(&mut self, leader: &mut Rooms) {
        self.propose(leader);
        while self.commit().is_some() {
            self.propose(leader);
        }
    }

    /// Returns the events since the last call.
    pub(crate) fn take(&mut self) -> Vec<String> {
        std::mem::take(&mut self.events)
    }

    fn apply(&mut self, command: Command) {
        self.entries += 1;
        let at = At {
            term: Term(1),
            index: self.entries,
        };
        let (_, effects) = self.shard.apply(
            at,
            &Entry {
                running_ms: 0,
                command,
            },
        );
        for message in effects.placed.values().flatten() {
            self.check(&message.content);
        }
    }

    fn check(&mut self, content: &Content) {
        let data: Value = serde_json::from_slice(&content.payload).unwrap();
        let event = content.meta.event.as_ref().unwrap().as_str();
        let member = data["member"].as_str().unwrap_or_default();
        let alternates = match event {
            "$occupied" => self.room.replace(BTreeSet::new()).is_none(),
            "$joined" => self.room.as_mut().unwrap().insert(member.to_owned()),
            "$left" => self.room.as_mut().unwrap().remove(member),
            _ => self.room.take().unwrap().is_empty(),
        };
        assert!(alternates, "{event} {member} after {:?}", self.events);
        self.events
            .push(format!("{event} {member}").trim_end().to_owned());
    }
}
