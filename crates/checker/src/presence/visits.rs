//! Derives from the visits of one topic when a leader must list each member (C29, C30), and when it
//! may (C31). Between those bounds, both are correct.

use super::spans::{NEVER, SECOND, Span, Spans, Tally, ns};
use super::statement::Name;
use super::troubles::Times;
use crate::roll::Parting;

/// How long a member stays listed after its last connection has ended (C30).
pub(super) const GRACE: u64 = 15 * SECOND;
/// How much longer it may stay if a node dies in the meantime (C31).
const NODE_FAILURE_GRACE: u64 = 20 * SECOND;

/// The membership of one connection or poll in one topic.
#[derive(Debug)]
pub(super) struct Visit {
    /// `None` for a guest.
    pub(super) member: Option<Name>,
    pub(super) node: String,
    pub(super) asked: u64,
    pub(super) joined: Option<u64>,
    pub(super) leaves: Option<u64>,
    pub(super) parted: Option<(u64, Parting)>,
}

/// When each member of a topic must be listed, and when it may be.
#[derive(Debug)]
pub(super) struct Obligations {
    /// Indexed by the member's interned ID.
    pub(super) members: Vec<Obligation>,
    pub(super) all_members: Bounds,
    pub(super) guests: Bounds,
    /// How often a disconnected member returned within its grace period.
    pub(super) returns: u64,
}

/// When a leader must list one member, and when it may.
#[derive(Debug)]
pub(super) struct Obligation {
    pub(super) must: Spans,
    pub(super) may: Spans,
}

/// The same intervals for many members, for counting.
#[derive(Debug)]
pub(super) struct Bounds {
    pub(super) must: Tally,
    pub(super) may: Tally,
}

/// An interval in which one visit keeps its member listed.
struct Hold {
    span: Span,
    /// When the leader learns of the visit, if the connection may have ended by then. In that case
    /// the grace period keeps a member that is already listed, but does not add one.
    learned_late: Option<Span>,
}

impl Visit {
    /// Returns when its client ended it, or saw it end.
    fn end(&self) -> u64 {
        let parted = self.parted.map(|(t, _)| t);
        self.leaves.or(parted).unwrap_or(NEVER)
    }

    /// Returns the interval in which it may keep its member listed.
    fn may(&self, times: &Times) -> Span {
        let Some((parted, how)) = self.parted else {
            return Span::new(self.asked, NEVER);
        };
        let node = times.node(&self.node);
        let stalled = node.stalled.until(parted + times.lag).next();
        let seen = stalled.map_or(parted, |stalled| stalled.to.max(parted));
        let stays = match how {
            Parting::Silent { within_ms } => ns(within_ms),
            Parting::Left => 0,
            Parting::Closed | Parting::Polled { .. } if self.member.is_none() => 0,
            Parting::Closed => GRACE,
            Parting::Polled { stay_ms } => ns(stay_ms).max(GRACE),
        };
        let mut gone = times.no_majority.after(seen, stays + times.lag);
        let meanwhile = Span::new(seen, gone).earlier(times.lag);
        if node.away.touches(meanwhile) || times.unreliable.touches(meanwhile) {
            gone = times.no_majority.after(gone, NODE_FAILURE_GRACE);
        }
        Span::new(self.asked, gone)
    }

    /// Returns the intervals in which it must keep its member listed. `leaves` holds the times at
    /// which a `leave` from that member may arrive, which ends all of its grace periods.
    fn must(&self, times: &Times, leaves: &Spans) -> Vec<Hold> {
        let Some(joined) = self.joined else {
            return Vec::new();
        };
        let node = times.node(&self.node);
        let broken = node.broken.since(self.asked).next();
        let broken = broken.map_or(NEVER, |broken| broken.from);
        // A poll is like a connection whose grace period ends with its `stay`.
        let (end, is_poll) = match self.parted {
            Some((t, Parting::Polled { stay_ms })) => (t + ns(stay_ms).saturating_sub(GRACE), true),
            _ => (self.end(), false),
        };
        let known = Span::new(joined, broken.min(end + GRACE));
        let held = |reached: Span| {
            let arrived = times.reconnecting.after(reached.from, times.lag);
            let just_before = reached.to.saturating_sub(1);
            let last_contact = match times
                .reconnecting
                .touches(Span::new(just_before, just_before))
            {
                true => reached.to.saturating_sub(times.relink),
                false => reached.to,
            };
            let last = match reached.to < end + GRACE {
                true => last_contact.min(end),
                false => end,
            };
            let ended = leaves.since(last.saturating_sub(times.lag)).next();
            let ended = ended.map_or(NEVER, |leave| leave.from.max(last));
            let until = ended.min(last + GRACE).saturating_sub(times.lag);
            (arrived <= reached.to).then_some(Hold {
                span: Span::new(arrived, until),
                learned_late: (!is_poll && end < arrived)
                    .then_some(Span::new(reached.from, arrived)),
            })
        };
        node.away.gaps(known).into_iter().filter_map(held).collect()
    }

    /// Returns the intervals in which a guest must be counted. A guest has no grace period, so any
    /// lost link may drop it.
    fn must_count(&self, times: &Times) -> Vec<Span> {
        let node = times.node(&self.node);
        let broken = node.broken.since(self.asked).next();
        let end = self.end().min(broken.map_or(NEVER, |broken| broken.from));
        let lived = Span::new(self.joined.unwrap_or(NEVER), end);
        let reached = node.away.gaps(lived).into_iter();
        let sure = reached.flat_map(|reached| times.unreliable.gaps(reached));
        sure.map(|sure| Span::new(sure.from + times.lag, sure.to.saturating_sub(times.lag)))
            .collect()
    }
}

impl Obligations {
    /// Computes the intervals. `names` is the number of member IDs in the topic.
    pub(super) fn of(visits: &[Visit], names: usize, times: &Times) -> Self {
        let mut by_name: Vec<Vec<&Visit>> = vec![Vec::new(); names];
        let mut guests = Vec::new();
        for visit in visits {
            match visit.member {
                Some(name) => by_name[name.0 as usize].push(visit),
                None => guests.push(visit),
            }
        }
        let members: Vec<Obligation> = by_name
            .iter()
            .map(|all| Obligation::of(all, times))
            .collect();
        let returns = by_name.iter().zip(&members);
        Self {
            returns: returns
                .map(|(all, obligation)| obligation.returns(all))
                .sum(),
            all_members: Bounds {
                must: members
                    .iter()
                    .flat_map(|obligation| obligation.must.iter())
                    .collect(),
                may: members
                    .iter()
                    .flat_map(|obligation| obligation.may.iter())
                    .collect(),
            },
            guests: Bounds {
                must: guests.iter().flat_map(|it| it.must_count(times)).collect(),
                may: guests.iter().map(|it| it.may(times)).collect(),
            },
            members,
        }
    }
}

impl Obligation {
    fn of(visits: &[&Visit], times: &Times) -> Self {
        let leave = |visit: &&Visit| Some(Span::new(visit.leaves?, visit.may(times).to));
        let leaves: Spans = visits.iter().filter_map(leave).collect();
        let holds = visits.iter().flat_map(|visit| visit.must(times, &leaves));
        let (sure, mut late): (Vec<Hold>, Vec<Hold>) =
            holds.partition(|hold| hold.learned_late.is_none());
        let mut must: Spans = sure.iter().map(|hold| hold.span).collect();
        late.sort_by_key(|hold| hold.learned_late);
        for hold in late {
            if hold.learned_late.and_then(|it| must.around(it)).is_some() {
                must = must.iter().chain([hold.span]).collect();
            }
        }
        Self {
            must,
            may: visits.iter().map(|visit| visit.may(times)).collect(),
        }
    }

    fn returns(&self, visits: &[&Visit]) -> u64 {
        let lived = |visit: &&Visit| Some(Span::new(visit.joined?, visit.end()));
        let lived: Spans = visits.iter().filter_map(lived).collect();
        let away = lived.iter().zip(lived.iter().skip(1));
        let away = away.map(|(last, next)| Span::new(last.to, next.from));
        away.filter(|away| self.must.around(*away).is_some())
            .count() as u64
    }
}
