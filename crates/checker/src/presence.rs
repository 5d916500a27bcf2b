//! Checks presence (C28 to C32). Observations are collected per topic and checked at the end,
//! because whether a member list is correct depends on events before and after it.

mod fold;
mod room;
mod spans;
mod statement;
#[cfg(test)]
pub(crate) mod tests;
mod troubles;
mod visits;

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use self::room::Room;
use self::spans::{MS, NEVER, Span};
use self::statement::{Message, QueryResponse, Statement};
use self::troubles::FaultIntervals;
use self::visits::Visit;
use crate::observation::{Event, Line, Position};
use crate::roll::Roll;
use crate::run::RunSettings;
use crate::verdict::{Report, Verdict};

/// The prefix of the topic that carries another topic's member lists and changes.
const MEMBERS: &str = "$members.";

/// The presence observations of a run.
#[derive(Debug, Default)]
pub(crate) struct Presence {
    /// Keyed by the name of the joined topic.
    topics: BTreeMap<String, Topic>,
    troubles: FaultIntervals,
}

#[derive(Debug, Default)]
struct Topic {
    room: Room,
    /// The index of each session's open visit.
    visiting: BTreeMap<String, usize>,
    followers: BTreeMap<String, Follower>,
}

#[derive(Debug)]
struct Follower {
    /// True if it subscribed without a position and has received nothing yet.
    needs_list: bool,
    /// The time of the subscribe response, and the head at that time.
    attached: Option<(u64, Position)>,
}

impl Presence {
    /// Processes a line, and ignores it unless it concerns presence.
    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "all other events are handled by `follow`"
    )]
    pub(crate) fn see(&mut self, line: &Line, report: &mut Report) {
        let t = line.t.min(NEVER);
        match &line.event {
            Event::Join {
                session,
                topic,
                node,
                member,
                data,
            } => {
                let Topic { room, visiting, .. } = self.topic(topic);
                let member = member.as_ref().map(|id| room.ids.name(id));
                if let (Some(member), Some(data)) = (member, data) {
                    let statement = (member, room.data.name(data));
                    room.data_set_at.entry(statement).or_insert(t);
                }
                if let Entry::Vacant(place) = visiting.entry(session.clone()) {
                    report.presence.visits += 1;
                    place.insert(room.visits.len());
                    room.visits.push(Visit {
                        member,
                        node: node.clone(),
                        asked: t,
                        joined: None,
                        leaves: None,
                        parted: None,
                    });
                }
            }
            Event::Joined { session, topic } => {
                if let Some(visit) = self.topic(topic).visit(session) {
                    visit.joined.get_or_insert(t);
                }
            }
            Event::Leave { session, topic } => {
                if let Some(visit) = self.topic(topic).visit(session) {
                    visit.leaves.get_or_insert(t);
                }
            }
            Event::Parted {
                session,
                topic,
                how,
            } => {
                let topic = self.topic(topic);
                if let Some(at) = topic.visiting.remove(session) {
                    topic.room.visits[at].parted = Some((t, *how));
                }
            }
            Event::Answer {
                topic,
                asked,
                whole,
                roll,
            } => {
                let room = &mut self.topic(topic).room;
                room.responses.push(QueryResponse {
                    during: Span::new(t.min(*asked), t),
                    whole: *whole,
                    statement: Statement::of(roll, &mut room.ids, &mut room.data),
                });
            }
            Event::Trouble { node, what, over } => self.troubles.see(t, node, *what, *over),
            _ => self.follow(line, t, report),
        }
    }

    /// Processes an event from a subscriber of a `$members.` topic.
    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "all other events are unrelated to presence"
    )]
    fn follow(&mut self, line: &Line, t: u64, report: &mut Report) {
        match &line.event {
            Event::Subscribe {
                session,
                topic,
                since,
                ..
            } if topic.starts_with(MEMBERS) => {
                let follower = Follower {
                    needs_list: since.position().is_none(),
                    attached: None,
                };
                let followers = &mut self.topic(topic).followers;
                followers.insert(session.clone(), follower);
            }
            Event::Attached {
                session,
                topic,
                head: Some(head),
                ..
            } if topic.starts_with(MEMBERS) => {
                if let Some(follower) = self.topic(topic).followers.get_mut(session) {
                    follower.attached = Some((t, *head));
                }
            }
            Event::Gap { topic, to, .. } if topic.starts_with(MEMBERS) => {
                self.topic(topic).room.gaps.insert(*to);
            }
            Event::Closed { session, .. } => {
                for topic in self.topics.values_mut() {
                    let follower = topic.followers.remove(session);
                    topic
                        .room
                        .followed
                        .extend(follower.and_then(|it| it.until(t)));
                }
            }
            Event::Members {
                session,
                topic,
                position,
                time,
                roll,
            }
            | Event::Change {
                session,
                topic,
                position,
                time,
                roll,
            } => {
                let age = line.wall.saturating_sub(*time).saturating_mul(MS);
                let receipt = Receipt {
                    session,
                    at: *position,
                    is_list: matches!(line.event, Event::Members { .. }),
                    roll,
                    stamped: t.saturating_sub(age),
                    t,
                };
                self.topic(topic).receive(topic, &receipt, report);
            }
            _ => {}
        }
    }

    /// Checks all topics at the end of the run. `end` is the time of the last client event.
    pub(crate) fn check(self, run: &RunSettings, end: u64, report: &mut Report) {
        let times = self.troubles.times(run);
        for (name, mut topic) in self.topics {
            let followed = topic.followers.into_values();
            let followed = followed.filter_map(|follower| follower.until(end.min(NEVER)));
            topic.room.followed.extend(followed);
            topic.room.check(&name, &times, report);
        }
    }

    /// Returns the state of topic `T`, given either `T` or `$members.T`.
    fn topic(&mut self, name: &str) -> &mut Topic {
        let name = name.strip_prefix(MEMBERS).unwrap_or(name);
        self.topics.entry(name.to_owned()).or_default()
    }
}

impl Follower {
    /// Returns the interval in which it was attached, if it ends at `t`.
    fn until(self, t: u64) -> Option<Span> {
        Some(Span::new(self.attached?.0, t))
    }
}

/// A list or a change, as one follower received it.
struct Receipt<'a> {
    session: &'a str,
    at: Position,
    is_list: bool,
    roll: &'a Roll,
    stamped: u64,
    t: u64,
}

impl Topic {
    fn visit(&mut self, session: &str) -> Option<&mut Visit> {
        self.room.visits.get_mut(*self.visiting.get(session)?)
    }

    fn receive(&mut self, topic: &str, receipt: &Receipt<'_>, report: &mut Report) {
        let Receipt {
            session,
            at,
            is_list,
            t,
            ..
        } = *receipt;
        let mut received_live = None;
        if let Some(follower) = self.followers.get_mut(session) {
            if std::mem::take(&mut follower.needs_list) && !is_list {
                report.record_violation(Verdict::NoList, topic, || {
                    format!("session {session} had no position, and begins with the change {at}")
                });
            }
            let is_live = follower.attached.is_some_and(|(_, head)| at > head);
            received_live = is_live.then_some(t);
        }
        let room = &mut self.room;
        let statement = Statement::of(receipt.roll, &mut room.ids, &mut room.data);
        match room.messages.entry(at) {
            Entry::Vacant(place) => {
                place.insert(Message {
                    is_list,
                    statement,
                    stamped: receipt.stamped,
                    received: t,
                    received_live,
                });
            }
            Entry::Occupied(mut known) => {
                let known = known.get_mut();
                known.received_live = known.received_live.or(received_live);
                if (known.is_list, &known.statement) != (is_list, &statement) {
                    report.record_violation(Verdict::Diverged, topic, || {
                        format!("session {session} has another message at {at} than one before it")
                    });
                }
            }
        }
    }
}
