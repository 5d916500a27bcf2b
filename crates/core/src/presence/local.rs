//! The members connected to this node, and the claims still to be sent to each leader.
//!
//! When a member changes, only its identity is queued. The claim is built from the member's current
//! state when it is sent, so several changes on a slow link become one claim.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Bound;

use super::link::{Claim, Claimant, Claims, MemberClaim};
use super::sources::{LINGER_MS, Source, Sources};
use super::{GRACE_MS, MemberData, Who, set_at};
use crate::fair::{Crowded, Pool, PrefixLimit, Tenants, Usage};
use crate::id::{NodeId, ShardId};
use crate::name::TopicName;

/// The memory that a [`Row`] counts in addition to its topic name, member ID and data.
const ROW_OVERHEAD: u64 = 256;
/// A batch of claims ends once its rows count this many bytes, which allows about a thousand rows.
const BATCH_BYTES: u64 = 256 << 10;
/// How long the [`Row`] of a topic's guests is kept, at least, after [`Local::part_with_grace`].
/// The row holds the grace period that the caller has chosen. If the row expired before its claim
/// was sent, the leader would apply the full grace period instead.
const GUEST_ROW_MS: u64 = 1_000;

/// What a claim is about: one member of a topic, or all guests of a topic.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Visit {
    /// The shard of the topic's `$members` topic.
    pub shard: ShardId,
    pub topic: TopicName,
    pub who: Who,
}

/// Identifies one connection in one topic. Each call of [`Local::join`] returns a new ID.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ConnectionId(u64);

/// How a connection leaves a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// The client asked to leave.
    Left,
    /// The connection ended without a request to leave. If the connection was a poll, `stay_ms` is
    /// its stay, counted from now. Otherwise it is 0.
    Lost { stay_ms: u64 },
}

/// The presence state of this node's connections. Times are milliseconds on the node's monotonic
/// clock.
#[derive(Debug)]
pub struct Local {
    rows: BTreeMap<Visit, Row>,
    /// The rows without a connection, ordered by the time at which they expire. Until then the node
    /// still claims them, so that a new leader learns of members in their grace period.
    ends: BTreeSet<(u64, Visit)>,
    /// The members whose shown data comes from a connection that has ended, ordered by the time at
    /// which that data lapses. The member may then return to the data of another connection.
    returns: BTreeSet<(u64, Visit)>,
    last_connection: ConnectionId,
    links: BTreeMap<NodeId, Link>,
    bytes: u64,
    limit: PrefixLimit,
    /// Until this time, the members that were connected before this node restarted may still
    /// reconnect. It is 0 if the node has not restarted.
    rejoin_deadline: u64,
}

/// The state of one [`Visit`] at this node.
#[derive(Debug, Default)]
struct Row {
    connections: u32,
    /// True if the row's last guest to leave was given a grace period by
    /// [`Local::part_with_grace`]. The guests' claim then carries the time until `grace_until`,
    /// which replaces the usual 15 s.
    has_guest_grace: bool,
    sources: Sources<ConnectionId>,
    /// When the shown data lapses, if the row is listed in `Local::returns`.
    returns_at: Option<u64>,
    grace_until: u64,
    stays_until: u64,
}

/// The requests for claims that one node has sent for the shards that it leads.
#[derive(Debug, Default)]
struct Link {
    asks: BTreeMap<ShardId, PendingClaimRequest>,
    /// The shards with claims to send, served round-robin.
    turns: VecDeque<ShardId>,
}

#[derive(Debug)]
struct PendingClaimRequest {
    claimant: Claimant,
    /// A request is first answered by a scan of all the shard's rows, in batches. This is where
    /// that scan continues, or `None` once the scan is complete.
    rest: Option<Bound<Visit>>,
    changed: BTreeMap<Visit, Cause>,
}

/// Why a claim is queued. Of several causes, the latest counts, but a lapse replaces no other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Cause {
    /// The shown data has lapsed.
    Lapse,
    /// A connection has joined, changed its data, or been lost.
    Connection,
    /// A client has asked to leave.
    Leave,
}

impl Cause {
    /// Returns the grace period that a member's claim carries, if `left_ms` of it remain here.
    fn claimed_grace_ms(self, left_ms: u64) -> u64 {
        match self {
            Self::Leave => left_ms,
            // The period may be over by now, during a poll's stay or on a slow link. A claim of 0
            // would be an explicit leave, and end the member's grace periods at other nodes too.
            Self::Connection => left_ms.max(1),
            // The leader already has the period, and a leave at another node may have ended it
            // since. It needs only the time for which the next data lingers.
            Self::Lapse => left_ms.clamp(1, LINGER_MS),
        }
    }
}

impl PendingClaimRequest {
    fn is_done(&self) -> bool {
        self.rest.is_none() && self.changed.is_empty()
    }
}

impl Row {
    /// Returns when the row expires, or `None` while it has a connection.
    fn end(&self) -> Option<u64> {
        (self.connections == 0).then(|| self.grace_until.max(self.stays_until))
    }
}

impl Local {
    /// Creates an empty state with a memory limit of `limit` bytes. Above the limit, joins can
    /// still use the [`Reserve`](crate::fair::Reserve). `restarted` is true if the node has run
    /// before and may have had members.
    pub fn new(limit: u64, restarted: bool, now: u64) -> Self {
        Self {
            rows: BTreeMap::new(),
            ends: BTreeSet::new(),
            returns: BTreeSet::new(),
            last_connection: ConnectionId::default(),
            links: BTreeMap::new(),
            bytes: 0,
            limit: PrefixLimit::new(limit),
            rejoin_deadline: if restarted { now + GRACE_MS } else { 0 },
        }
    }

    /// Returns the memory in use, in bytes.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    pub fn set_tenants(&mut self, tenants: &Tenants) {
        self.limit.set_tenants(tenants);
    }

    /// Reports to operators how much memory the joins use. At the limit, the report also names the
    /// topic prefix that is mainly responsible.
    pub fn usage(&mut self) -> Usage {
        let rows = &self.rows;
        self.limit.usage(Pool::Joins, self.bytes, || holders(rows))
    }

    /// Adds a connection to a topic. Fails if the memory limit does not allow the join.
    ///
    /// `stay_ms` is the stay of a poll, or 0 for other connections. `data` is the member's data and
    /// its age in milliseconds. The data is shown only while no other connection of the member has
    /// newer data.
    pub fn join(
        &mut self,
        visit: &Visit,
        data: Option<(MemberData, u64)>,
        stay_ms: u64,
        now: u64,
    ) -> Result<ConnectionId, Crowded> {
        self.last_connection.0 += 1;
        let by = self.last_connection;
        let source = data.map(|(data, age_ms)| open_source(by, data, set_at(now, age_ms)));
        self.check_room(visit, source.as_ref(), now)?;
        self.change(visit, now, |row| {
            row.connections += 1;
            row.stays_until = row.stays_until.max(now + stay_ms);
            if let Some(source) = source {
                row.sources.set(source, now);
            }
        });
        Ok(by)
    }

    /// Replaces the data of a connection that has joined.
    pub fn update(
        &mut self,
        visit: &Visit,
        by: ConnectionId,
        data: MemberData,
        now: u64,
    ) -> Result<(), Crowded> {
        let source = open_source(by, data, set_at(now, 0));
        self.check_room(visit, Some(&source), now)?;
        self.change(visit, now, |row| row.sources.set(source, now));
        Ok(())
    }

    /// Removes a connection from a topic.
    pub fn part(&mut self, visit: &Visit, by: ConnectionId, end: End, now: u64) {
        let cause = match end {
            End::Left => Cause::Leave,
            End::Lost { .. } => Cause::Connection,
        };
        self.change_by(cause, visit, now, |row| {
            row.connections = row.connections.saturating_sub(1);
            match end {
                _ if visit.who == Who::Guest => row.has_guest_grace = false,
                End::Left => {
                    row.grace_until = 0;
                    row.sources.set_until(&by, now, now);
                }
                End::Lost { stay_ms } => {
                    row.grace_until = now + GRACE_MS;
                    row.stays_until = row.stays_until.max(now + stay_ms);
                    row.sources
                        .set_until(&by, now + stay_ms.max(LINGER_MS), now);
                }
            }
        });
    }

    /// Like [`part`](Self::part), but the caller chooses the grace period. A `grace_ms` of 0 means
    /// that the client has left explicitly. The number of guests drops immediately, so a guest's
    /// grace period only delays the event `$vacated`.
    pub fn part_with_grace(&mut self, visit: &Visit, by: ConnectionId, grace_ms: u64, now: u64) {
        if grace_ms == 0 && visit.who != Who::Guest {
            return self.part(visit, by, End::Left, now);
        }
        self.change(visit, now, |row| {
            row.connections = row.connections.saturating_sub(1);
            row.grace_until = row.grace_until.max(now + grace_ms);
            row.sources
                .set_until(&by, now + grace_ms.min(LINGER_MS), now);
            if visit.who == Who::Guest {
                (row.has_guest_grace, row.stays_until) = (true, now + GUEST_ROW_MS);
            }
        });
    }

    /// Removes expired members, and data that has lapsed. Returns true if data has lapsed, so that
    /// there may be new claims to send. An expired member needs no claim, because the leader runs
    /// the same timer.
    pub fn expire(&mut self, now: u64) -> bool {
        while self.ends.first().is_some_and(|(end, _)| *end <= now) {
            if let Some((_, visit)) = self.ends.pop_first() {
                self.take(&visit);
            }
        }
        let mut has_changed = false;
        while let Some((_, visit)) = self.returns.first().filter(|(at, _)| *at <= now).cloned() {
            self.change_by(Cause::Lapse, &visit, now, |row| row.sources.settle(now));
            has_changed = true;
        }
        has_changed
    }

    /// Returns when a member's shown data next lapses. Call [`Self::expire`] then, to queue the
    /// claim.
    pub fn next_return(&self) -> Option<u64> {
        self.returns.first().map(|(at, _)| *at)
    }

    /// Handles a leader's request for all claims in a shard.
    pub fn on_request(&mut self, by: NodeId, shard: ShardId, claimant: Claimant) {
        let first = Visit {
            shard,
            topic: TopicName::least(),
            who: Who::Member(super::MemberId::least()),
        };
        let link = self.links.entry(by).or_default();
        // A leader that repeats its request with the same claimant keeps the claims that it already
        // has. The response lists only the members that are still here. The queued changes are
        // therefore kept, so that the leader also learns who has left.
        let before = link
            .asks
            .remove(&shard)
            .filter(|ask| ask.claimant == claimant);
        let ask = PendingClaimRequest {
            claimant,
            rest: Some(Bound::Included(first)),
            changed: before.map(|ask| ask.changed).unwrap_or_default(),
        };
        link.turns.retain(|turn| *turn != shard);
        link.asks.insert(shard, ask);
        link.turns.push_back(shard);
    }

    /// Records that a node no longer leads a shard.
    pub fn stopped(&mut self, by: NodeId, shard: ShardId) {
        if let Some(link) = self.links.get_mut(&by) {
            link.asks.remove(&shard);
            link.turns.retain(|turn| *turn != shard);
        }
    }

    /// Records that the link to a node has ended.
    pub fn on_link_closed(&mut self, node: NodeId) {
        self.links.remove(&node);
    }

    /// Returns true if there are claims to send to a node.
    pub fn has_claims(&self, node: NodeId) -> bool {
        let link = self.links.get(&node);
        link.is_some_and(|link| !link.turns.is_empty())
    }

    /// Returns the next batch of claims to send to the leader on `node`, or `None` if there is
    /// nothing to send.
    pub fn next_claims(&mut self, node: NodeId, now: u64) -> Option<Claims> {
        self.expire(now);
        let link = self.links.get_mut(&node)?;
        let shard = link.turns.pop_front()?;
        let ask = link.asks.get_mut(&shard)?;
        let (mut claims, mut bytes, mut complete) = (Vec::new(), 0, None);
        let mut add = |visit: &Visit, row: Option<&Row>, cause: Cause| {
            let gone = Row::default();
            bytes += cost(visit, row.unwrap_or(&gone));
            let row = row.unwrap_or(&gone);
            let mut last = claim(visit, row, cause, now);
            // If the shown data has lapsed, send two claims. The first gives the leader the data,
            // in case no other node has any. The second has no data, which tells the leader to
            // prefer the data of another node.
            if row
                .sources
                .shown()
                .is_some_and(|source| source.until <= now)
            {
                claims.push(last.clone());
                if let Claim::Member(_, member) = &mut last {
                    member.data = None;
                }
            }
            claims.push(last);
            bytes < BATCH_BYTES
        };
        if let Some(from) = ask.rest.take() {
            let rest = self.rows.range((from, Bound::Unbounded));
            let mut rest = rest.take_while(|(visit, _)| visit.shard == shard);
            match rest.find(|(visit, row)| !add(visit, Some(row), Cause::Connection)) {
                Some((last, _)) => ask.rest = Some(Bound::Excluded(last.clone())),
                None => complete = Some(self.rejoin_deadline.saturating_sub(now)),
            }
        } else {
            while let Some((visit, cause)) = ask.changed.pop_first() {
                let row = self.rows.get(&visit);
                let is_needed = row.is_some() || cause != Cause::Lapse;
                if is_needed && !add(&visit, row, cause) {
                    break;
                }
            }
        }
        if !ask.is_done() {
            link.turns.push_back(shard);
        }
        Some(Claims {
            shard,
            claimant: ask.claimant,
            claims,
            complete,
        })
    }

    /// Checks that the memory limit allows a row for `visit`, and the new data in `source`.
    fn check_room(
        &mut self,
        visit: &Visit,
        source: Option<&Source<ConnectionId>>,
        now: u64,
    ) -> Result<(), Crowded> {
        let (known, new) = (self.rows.get(visit), Row::default());
        let sources = &known.unwrap_or(&new).sources;
        let more = source.map_or(0, |source| sources.growth(&source.by, &source.data, now))
            + known.map_or_else(|| cost(visit, &new), |_| 0);
        if more == 0 {
            return Ok(());
        }
        let (topic, rows) = (visit.topic.as_str(), &self.rows);
        self.limit.admit(topic, more, self.bytes, || holders(rows))
    }

    fn take(&mut self, visit: &Visit) -> Option<Row> {
        let row = self.rows.remove(visit)?;
        self.bytes -= cost(visit, &row);
        if let Some(end) = row.end() {
            self.ends.remove(&(end, visit.clone()));
        }
        if let Some(at) = row.returns_at {
            self.returns.remove(&(at, visit.clone()));
        }
        Some(row)
    }

    fn change(&mut self, visit: &Visit, now: u64, change: impl FnOnce(&mut Row)) {
        self.change_by(Cause::Connection, visit, now, change);
    }

    /// Changes or creates a row, updates the accounting and the timers, and queues a claim for each
    /// leader that has asked for the row's shard.
    fn change_by(&mut self, cause: Cause, visit: &Visit, now: u64, change: impl FnOnce(&mut Row)) {
        let mut row = self.take(visit).unwrap_or_default();
        change(&mut row);
        if row.end().is_none_or(|end| end > now) {
            self.bytes += cost(visit, &row);
            self.ends.extend(row.end().map(|end| (end, visit.clone())));
            // Set a timer for when the shown data lapses. The leader needs a claim then even if no
            // other connection here has data, because it may switch to the data of another node.
            let until = row.sources.shown().map(|source| source.until);
            // A leader keeps the data for the whole stay of a poll, which may have none itself.
            let has_others = row.connections > 0
                || row.sources.next_change().is_some()
                || until.is_some_and(|until| until < row.stays_until);
            row.returns_at =
                until.filter(|until| has_others && (now + 1..u64::MAX).contains(until));
            (self.returns).extend(row.returns_at.map(|at| (at, visit.clone())));
            self.rows.insert(visit.clone(), row);
        }
        for link in self.links.values_mut() {
            if let Some(ask) = link.asks.get_mut(&visit.shard) {
                if ask.is_done() {
                    link.turns.push_back(visit.shard);
                }
                let queued = ask.changed.entry(visit.clone()).or_insert(cause);
                if cause != Cause::Lapse {
                    *queued = cause;
                }
            }
        }
    }
}

fn holders(rows: &BTreeMap<Visit, Row>) -> impl Iterator<Item = (&str, u64)> {
    let rows = rows.iter();
    rows.map(|(visit, row)| (visit.topic.as_str(), cost(visit, row)))
}

fn cost(visit: &Visit, row: &Row) -> u64 {
    let id = visit.who.id().map_or(0, |id| id.as_str().len());
    let data = row.sources.data().map_or(0, |data| data.as_str().len());
    ROW_OVERHEAD + (visit.topic.as_str().len() + id + data) as u64 + row.sources.other_bytes()
}

fn open_source(by: ConnectionId, data: MemberData, set_ms: i64) -> Source<ConnectionId> {
    Source {
        by,
        data,
        set_ms,
        until: u64::MAX,
    }
}

fn claim(visit: &Visit, row: &Row, cause: Cause, now: u64) -> Claim {
    let topic = visit.topic.clone();
    let grace_ms = row.grace_until.saturating_sub(now);
    let Who::Member(id) = &visit.who else {
        return Claim::Guests(
            topic,
            row.connections,
            row.has_guest_grace.then_some(grace_ms),
        );
    };
    let set_ms = row.sources.shown().map_or(0, |source| source.set_ms);
    let member = MemberClaim {
        id: id.clone(),
        connected: row.connections > 0,
        grace_ms: cause.claimed_grace_ms(grace_ms),
        stays_ms: row.stays_until.saturating_sub(now),
        data: row.sources.data().cloned(),
        data_age_ms: now.saturating_add_signed(set_ms.saturating_neg()),
    };
    Claim::Member(topic, member)
}
