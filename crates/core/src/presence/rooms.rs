//! All rooms of one shard, for one leadership: claims go in, and messages for listeners come out when they are due. It
//! begins empty and takes nothing over. Topics are those that are joined, and times are running times of the shard, in ms.

use std::collections::{BTreeMap, BTreeSet};

use super::link::{Claim, Claimant, Claims};
use super::room::{ROOM, Room};
use super::settling::{Phase, Settling};
use super::stream::{Moment, Stream};
use super::{Full, MemberList, MemberQuery};
use crate::attach::{Listener, Notice};
use crate::id::{NodeId, Term};
use crate::link::Ended;
use crate::name::TopicName;
use crate::position::Epoch;

/// The most that one claim can add: a room, and a member with the longest id and data.
const CLAIM: u64 = 3 << 10;
/// Between two looks whether there is room again for those who were left out.
const LOOK_MS: u64 = 1_000;
/// For how long the nodes may take to claim all again.
const AGAIN_MS: u64 = 5_000;

/// Bytes of members, and of the lists and changes that are kept for subscribers. Neither takes room from the other.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Memory {
    pub members: u64,
    pub streams: u64,
}

/// Why a room has no stream now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NoStream {
    /// The nodes are still being asked.
    Early,
    /// The log has to set epochs aside.
    NoEpoch,
    NoRoom,
}

/// Whether members are missing for want of memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Shortage {
    None,
    /// Some are. Then it is looked whether there is room.
    LeftOut(u64),
    /// There was room, and the nodes were asked again. If nobody is left out until then, nobody is missing.
    AskedAgain(u64),
}

/// See the module.
#[derive(Debug)]
pub struct Rooms {
    term: Term,
    settling: Settling,
    rows: BTreeMap<TopicName, Box<Row>>,
    /// Rooms by when something is due in them.
    due: BTreeSet<(u64, TopicName)>,
    used: Memory,
    allowed: Memory,
    members: u64,
    shortage: Shortage,
    /// Claims that were left out since the nodes were last asked.
    left_out: u64,
    round: u64,
    /// Streams that would take less memory as a single list.
    shrinkable: usize,
    /// When to check again whether they must shrink. Other shards use up the node's budget without notice.
    shrink_ms: u64,
}

#[derive(Debug, Default)]
struct Row {
    room: Room,
    /// While somebody reads it.
    stream: Option<Box<Stream>>,
    due_ms: Option<u64>,
}

impl Row {
    fn memory(&self) -> Memory {
        Memory {
            members: self.room.bytes(),
            streams: self.stream.as_ref().map_or(0, |stream| stream.bytes()),
        }
    }

    fn can_shrink(&self) -> bool {
        self.stream
            .as_ref()
            .is_some_and(|stream| stream.can_shrink())
    }

    fn next_due(&self, settling: bool) -> Option<u64> {
        let stream = self.stream.as_ref();
        let message = stream.and_then(|stream| stream.due_ms(&self.room, settling));
        let end = stream.and_then(|stream| stream.end_ms());
        [self.room.next_end(), message, end]
            .into_iter()
            .flatten()
            .min()
    }
}

impl Rooms {
    /// Of a leadership that begins. `nodes`: all that may have members.
    pub fn new(term: Term, nodes: BTreeSet<NodeId>, now: u64) -> Self {
        Self {
            term,
            settling: Settling::new(nodes, now),
            rows: BTreeMap::new(),
            due: BTreeSet::new(),
            used: Memory::default(),
            allowed: Memory::default(),
            members: 0,
            shortage: Shortage::None,
            left_out: 0,
            round: 0,
            shrinkable: 0,
            shrink_ms: 0,
        }
    }

    /// How much it may take from now on: what the node's other shards leave. At first that is nothing.
    pub fn allow(&mut self, memory: Memory) {
        self.allowed = memory;
    }

    /// How much it takes.
    pub fn memory(&self) -> Memory {
        self.used
    }

    /// Members of all rooms, without guests.
    pub fn members(&self) -> u64 {
        self.members
    }

    /// Whenever this is another number, all nodes are to be asked again.
    pub fn round(&self) -> u64 {
        self.round
    }

    /// True once there are lists and answers.
    pub fn is_open(&self) -> bool {
        self.settling.phase() > Phase::Asking
    }

    fn is_settling(&self) -> bool {
        self.settling.phase() < Phase::Settled
    }

    /// Takes what a node claims. Returns how many claims were left out for want of memory.
    pub fn claim(&mut self, node: NodeId, claims: Claims, now: u64) -> u64 {
        let mut left_out = 0;
        for claim in claims.claims {
            if self.take(claims.claimant, claim, now).is_err() {
                left_out += 1;
                self.shortage = Shortage::LeftOut(now + LOOK_MS);
            }
        }
        self.left_out += left_out;
        if let Some(unsure_ms) = claims.complete {
            self.settling.heard(node, unsure_ms, now);
        }
        left_out
    }

    fn take(&mut self, by: Claimant, claim: Claim, now: u64) -> Result<(), Full> {
        let topic = claim.topic().clone();
        let room = self.rows.get(&topic).map(|row| &row.room);
        let is_void = match &claim {
            Claim::Guests(_, count) => *count == 0 && room.is_none_or(Room::is_empty),
            Claim::Member(_, member) if member.connected || member.stays_ms > 0 => false,
            // A settled leader knows whose grace runs. Anybody else has left at another node since.
            Claim::Member(_, member) => {
                (member.grace_ms == 0 || !self.is_settling())
                    && !room.is_some_and(|room| room.has(&member.id))
            }
        };
        if is_void {
            return Ok(());
        }
        let spare = self
            .spare()
            .checked_sub(if room.is_none_or(Room::is_empty) {
                ROOM
            } else {
                0
            });
        self.change(&topic, |row| {
            let taken = spare.ok_or(Full).and_then(|spare| match claim {
                Claim::Guests(_, count) => {
                    row.room.guests(by, count);
                    Ok(())
                }
                Claim::Member(_, member) => row.room.claim(by, member, spare, now),
            });
            taken.inspect_err(|_| row.room.set_lacks(true))
        })
    }

    fn spare(&self) -> u64 {
        self.allowed.members.saturating_sub(self.used.members)
    }

    /// Nothing more comes from a claimant.
    pub fn lose(&mut self, by: Claimant, now: u64) {
        let claimed = self
            .rows
            .iter()
            .filter(|(_, row)| row.room.is_claimed_by(by));
        let topics: Vec<TopicName> = claimed.map(|(topic, _)| topic.clone()).collect();
        for topic in &topics {
            self.change(topic, |row| row.room.lose(by, now));
        }
    }

    /// When [`tick`](Self::tick) has something to do.
    pub fn due_ms(&self) -> Option<u64> {
        let shortage = match self.shortage {
            Shortage::None => None,
            Shortage::LeftOut(at) | Shortage::AskedAgain(at) => Some(at),
        };
        let room = self.due.first().map(|(at, _)| *at);
        let shrink = (self.shrinkable > 0).then_some(self.shrink_ms);
        [self.settling.due_ms(), shortage, room, shrink]
            .into_iter()
            .flatten()
            .min()
    }

    /// Does what is due, in at most `most` rooms: ends graces, and writes messages. Returns what listeners are sent.
    pub fn tick(&mut self, now: u64, wall_ms: u64, most: usize) -> Vec<(TopicName, Vec<Notice>)> {
        if self.settling.advance(now) {
            self.change_all(|_| {});
        }
        self.mend_shortage(now);
        self.shrink_streams(now);
        let at = self.moment(now, wall_ms);
        let frugal = self.used.streams > self.allowed.streams / 2;
        let due = self.due.iter().take_while(|(due, _)| *due <= now);
        let due: Vec<TopicName> = due.take(most).map(|(_, topic)| topic.clone()).collect();
        let mut sent = Vec::new();
        for topic in due {
            let notices = self.change(&topic, |row| {
                row.room.expire(now);
                row.stream
                    .take_if(|stream| stream.end_ms().is_some_and(|end| end <= now));
                Some(row.stream.as_mut()?.write(&mut row.room, at, frugal))
            });
            sent.extend(notices.map(|notices| (topic, notices)));
        }
        sent
    }

    /// Compacts the streams that can shrink, if the budget for streams is used up.
    fn shrink_streams(&mut self, now: u64) {
        if now < self.shrink_ms {
            return;
        }
        self.shrink_ms = now + LOOK_MS;
        if self.shrinkable == 0 || self.used.streams < self.allowed.streams {
            return;
        }
        let shrinkable = self.rows.iter().filter(|(_, row)| row.can_shrink());
        let topics: Vec<TopicName> = shrinkable.map(|(topic, _)| topic.clone()).collect();
        for topic in &topics {
            self.change(topic, |row| row.stream.as_deref_mut().map(Stream::compact));
        }
    }

    fn mend_shortage(&mut self, now: u64) {
        match self.shortage {
            // With room for all or for many, or it would be short again at once.
            Shortage::LeftOut(at)
                if at <= now
                    && self.spare() >= (self.left_out * CLAIM).min(self.allowed.members / 4) =>
            {
                (self.round, self.left_out) = (self.round + 1, 0);
                self.shortage = Shortage::AskedAgain(now + AGAIN_MS);
            }
            Shortage::LeftOut(at) if at <= now => self.shortage = Shortage::LeftOut(now + LOOK_MS),
            Shortage::AskedAgain(at) if at <= now => {
                self.shortage = Shortage::None;
                self.change_all(|row| row.room.set_lacks(false));
            }
            Shortage::None | Shortage::LeftOut(_) | Shortage::AskedAgain(_) => {}
        }
    }

    /// Uses the stream of a room, which begins with that if there is none. `next_epoch` takes one of those that the log has set
    /// aside for ephemeral topics.
    pub fn with_stream<T>(
        &mut self,
        topic: &TopicName,
        (now, wall_ms): (u64, u64),
        next_epoch: impl FnOnce() -> Option<Epoch>,
        then: impl FnOnce(&mut Stream) -> T,
    ) -> Result<T, NoStream> {
        if !self.is_open() {
            return Err(NoStream::Early);
        }
        let (term, at) = (self.term, self.moment(now, wall_ms));
        let has_room = self.used.streams < self.allowed.streams;
        self.change(topic, |row| {
            let stream = match &mut row.stream {
                Some(stream) => stream,
                None if !has_room => return Err(NoStream::NoRoom),
                none => {
                    let epoch = next_epoch().ok_or(NoStream::NoEpoch)?;
                    none.insert(Box::new(Stream::new(epoch, term, &mut row.room, at)))
                }
            };
            stream.note_use(now);
            Ok(then(stream))
        })
    }

    /// A listener wants no more.
    pub fn detach(&mut self, topic: &TopicName, who: Listener, now: u64) {
        self.change(topic, |row| {
            if let Some(stream) = &mut row.stream {
                stream.detach(who);
                stream.note_use(now);
            }
        });
    }

    /// Sends all listeners away.
    pub fn end_all(&mut self, why: &Ended, now: u64) -> Vec<Notice> {
        let mut notices = Vec::new();
        self.change_all(|row| {
            if let Some(stream) = &mut row.stream {
                notices.append(&mut stream.end_all(why));
                stream.note_use(now);
            }
        });
        notices
    }

    /// Who is in a topic.
    pub fn list(&self, query: &MemberQuery) -> MemberList {
        match self.rows.get(&query.topic) {
            Some(row) => row.room.list(query, self.is_settling()),
            None => self.new_row().room.list(query, self.is_settling()),
        }
    }

    fn moment(&self, now: u64, wall_ms: u64) -> Moment {
        Moment {
            now,
            wall_ms,
            settling: self.is_settling(),
        }
    }

    fn new_row(&self) -> Row {
        let mut row = Row::default();
        // The room itself may have been left out.
        row.room.set_lacks(self.shortage != Shortage::None);
        row
    }

    fn change_all(&mut self, mut change: impl FnMut(&mut Row)) {
        let topics: Vec<TopicName> = self.rows.keys().cloned().collect();
        for topic in &topics {
            self.change(topic, &mut change);
        }
    }

    /// Changes a room, and keeps account of it. It is there for as long as somebody is in it, or reads it.
    fn change<T>(&mut self, topic: &TopicName, change: impl FnOnce(&mut Row) -> T) -> T {
        let mut row = match self.rows.remove(topic) {
            Some(row) => {
                self.used.members -= row.memory().members;
                self.used.streams -= row.memory().streams;
                self.members -= row.room.len() as u64;
                self.shrinkable -= usize::from(row.can_shrink());
                row
            }
            None => Box::new(self.new_row()),
        };
        let result = change(&mut row);
        let due_ms = row.next_due(self.is_settling());
        let before = std::mem::replace(&mut row.due_ms, due_ms);
        if before != due_ms {
            if let Some(at) = before {
                self.due.remove(&(at, topic.clone()));
            }
            self.due.extend(due_ms.map(|at| (at, topic.clone())));
        }
        if !row.room.is_empty() || row.stream.is_some() {
            self.used.members += row.memory().members;
            self.used.streams += row.memory().streams;
            self.members += row.room.len() as u64;
            self.shrinkable += usize::from(row.can_shrink());
            self.rows.insert(topic.clone(), row);
        }
        result
    }
}
