//! The members of one topic at its leader: which nodes claim each member, and when unclaimed
//! members expire.
//!
//! The messages for subscribers are written in `stream`. Times are running times of the shard, in
//! milliseconds.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use xxhash_rust::xxh3::xxh3_64;

use super::link::{Claimant, MemberClaim};
use super::{Counts, GRACE_MS, Member, MemberData, MemberId, MemberList, MemberQuery, set_at};
use crate::injected::bug;

/// The memory overhead of a non-empty room, excluding its members.
const ROOM_OVERHEAD: u64 = 1_536;
/// The memory overhead of a member, excluding its strings.
const MEMBER_OVERHEAD: u64 = 256;
/// The JSON overhead of a member in a list, excluding its strings.
const LIST_ENTRY_OVERHEAD: u64 = 18;

/// A member or its new data was omitted for lack of memory.
pub(super) struct Full;

/// Orders members by the hash of their ID. The first members are then a fair sample, which changes
/// only when one of them does.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Key(u64, pub(super) MemberId);

impl From<MemberId> for Key {
    fn from(id: MemberId) -> Self {
        Self(xxh3_64(id.as_str().as_bytes()), id)
    }
}

/// What has changed since subscribers were last sent a message.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Changes {
    #[default]
    None,
    Guests,
    Members,
}

/// The members and guests of one topic, merged from the claims of all nodes.
#[derive(Debug, Default)]
pub(super) struct Room {
    members: BTreeMap<Key, MemberState>,
    /// The members that no node claims, by expiry time.
    ends: BTreeSet<(u64, Key)>,
    guests: BTreeMap<Claimant, u32>,
    /// The total bytes of all IDs and data.
    texts: u64,
    /// True if a member was omitted for lack of memory.
    is_partial: bool,
    changes: Changes,
}

#[derive(Debug, Default)]
struct MemberState {
    data: Option<MemberData>,
    /// When the data was set. It is negative if that was before the shard's running time began.
    data_ms: i64,
    /// The node that reported it, and until when that node remembers the member. Until then the
    /// node compares the ages itself, so its later claims win, whatever delay the link has added.
    data_by: Option<(Claimant, u64)>,
    claimants: Vec<Claimant>,
    grace_until: u64,
    stays_until: u64,
}

impl MemberState {
    fn end(&self) -> Option<u64> {
        let unclaimed = self.claimants.is_empty();
        unclaimed.then(|| self.grace_until.max(self.stays_until))
    }

    fn apply(&mut self, by: Claimant, claim: &MemberClaim, now: u64) {
        self.claimants.retain(|other| *other != by);
        if claim.connected {
            self.claimants.reserve_exact(1);
            self.claimants.push(by);
        } else if claim.grace_ms == 0 {
            self.grace_until = 0;
        } else {
            let until = now + claim.grace_ms.min(GRACE_MS);
            self.grace_until = self.grace_until.max(until);
        }
        self.stays_until = self.stays_until.max(now.saturating_add(claim.stays_ms));
    }
}

impl Room {
    /// Applies a node's claim about a member. If the room would grow and may not, the member or its
    /// new data is omitted.
    pub(super) fn claim(
        &mut self,
        by: Claimant,
        claim: MemberClaim,
        may_grow: bool,
        now: u64,
    ) -> Result<(), Full> {
        let key = Key::from(claim.id.clone());
        let known = self.take(&key);
        let is_new = known.is_none();
        let mut present = known.unwrap_or_default();
        present.apply(by, &claim, now);
        if present.end().is_some_and(|end| end <= now) {
            if !is_new {
                self.changes = Changes::Members;
            }
            return Ok(());
        }
        let set_ms = set_at(now, claim.data_age_ms);
        let remembers_until = match claim.connected {
            true => u64::MAX,
            false => now.saturating_add(claim.grace_ms.max(claim.stays_ms)),
        };
        let is_newer = match &mut present.data_by {
            None => true,
            Some((known, until)) if *known == by && now < *until => {
                *until = remembers_until;
                true
            }
            Some(_) => set_ms >= present.data_ms,
        };
        let data = claim.data.filter(|_| is_newer);
        let had = texts(&key, present.data.as_ref());
        let more = match is_new {
            true => MEMBER_OVERHEAD + texts(&key, data.as_ref()),
            false => texts(&key, data.as_ref()).saturating_sub(had),
        };
        if more > 0 && !may_grow {
            if !is_new {
                self.put(key, present);
            }
            return Err(Full);
        }
        if is_new || (data.is_some() && data != present.data) {
            self.changes = Changes::Members;
        }
        if data.is_some() {
            (present.data, present.data_ms) = (data, set_ms);
            present.data_by = Some((by, remembers_until));
        }
        self.put(key, present);
        Ok(())
    }

    /// Sets the number of guests at one node.
    pub(super) fn guests(&mut self, by: Claimant, count: u32) {
        let before = match count {
            0 => self.guests.remove(&by),
            _ => self.guests.insert(by, count),
        };
        if before.unwrap_or(0) != count {
            self.changes = self.changes.max(Changes::Guests);
        }
    }

    pub(super) fn has(&self, id: &MemberId) -> bool {
        self.members.contains_key(&id.clone().into())
    }

    pub(super) fn member(&self, id: &MemberId) -> Option<Member> {
        let key = Key::from(id.clone());
        let data = self.members.get(&key)?.data.clone();
        Some(Member { id: key.1, data })
    }

    pub(super) fn has_guests_of(&self, by: Claimant) -> bool {
        self.guests.contains_key(&by)
    }

    /// Returns true if the claimant has a member or guest in this room.
    pub(super) fn is_claimed_by(&self, by: Claimant) -> bool {
        let mut members = self.members.values();
        self.has_guests_of(by) || members.any(|present| present.claimants.contains(&by))
    }

    /// Removes a claimant whose link has ended, and starts the grace period of its members.
    pub(super) fn lose(&mut self, by: Claimant, now: u64) {
        self.guests(by, 0);
        // Injected bug: members are removed as soon as the link ends.
        let grace_until = if bug("B20") { now } else { now + GRACE_MS };
        for (key, present) in &mut self.members {
            if let Some(at) = present.claimants.iter().position(|one| *one == by) {
                present.claimants.swap_remove(at);
                present.grace_until = grace_until;
                self.ends
                    .extend(present.end().map(|end| (end, key.clone())));
            }
        }
    }

    /// Removes expired members, and returns their IDs.
    pub(super) fn expire(&mut self, now: u64) -> Vec<MemberId> {
        let mut expired = Vec::new();
        while let Some((_, key)) = self.ends.first().filter(|(end, _)| *end <= now).cloned() {
            self.take(&key);
            self.changes = Changes::Members;
            expired.push(key.1);
        }
        expired
    }

    /// Returns when the next unclaimed member expires.
    pub(super) fn next_end(&self) -> Option<u64> {
        self.ends.first().map(|(end, _)| *end)
    }

    pub(super) fn is_partial(&self) -> bool {
        self.is_partial
    }

    pub(super) fn set_partial(&mut self, is_partial: bool) {
        if std::mem::replace(&mut self.is_partial, is_partial) != is_partial {
            self.changes = Changes::Members;
        }
    }

    pub(super) fn changes(&self) -> Changes {
        self.changes
    }

    /// Records that subscribers are up to date.
    pub(super) fn mark_published(&mut self) {
        self.changes = Changes::None;
        // An empty room is accounted as 0 bytes, but emptied maps keep memory, so they are
        // replaced.
        if self.is_empty() {
            *self = Self {
                is_partial: self.is_partial,
                ..Self::default()
            };
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.members.is_empty() && self.guests.is_empty()
    }

    /// Returns the number of members, excluding guests.
    pub(super) fn len(&self) -> usize {
        self.members.len()
    }

    pub(super) fn counts(&self) -> Counts {
        let guests = self.guests.values().copied().map(u64::from).sum();
        Counts {
            count: self.len() as u64 + guests,
            guests,
        }
    }

    /// Returns the memory in use, in bytes.
    pub(super) fn bytes(&self) -> u64 {
        match self.is_empty() {
            true => 0,
            false => ROOM_OVERHEAD + self.texts + self.len() as u64 * MEMBER_OVERHEAD,
        }
    }

    /// Returns the size of a list of all members, ignoring escapes.
    pub(super) fn list_bytes(&self) -> u64 {
        self.texts + self.len() as u64 * LIST_ENTRY_OVERHEAD
    }

    /// Iterates over all members in key order.
    pub(super) fn members(&self) -> impl Iterator<Item = (&Key, Option<&MemberData>)> {
        let members = self.members.iter();
        members.map(|(key, present)| (key, present.data.as_ref()))
    }

    pub(super) fn list(&self, query: &MemberQuery, settling: bool) -> MemberList {
        let limit = query.limit as usize;
        let member = |(key, present): (&Key, &MemberState)| Member {
            id: key.1.clone(),
            data: present.data.clone(),
        };
        let mut members: Vec<Member> = if query.members.is_empty() {
            let after = query.after.clone().map(Key::from);
            let from = after.map_or(Bound::Unbounded, Bound::Excluded);
            let rest = self.members.range((from, Bound::Unbounded));
            rest.take(limit.saturating_add(1)).map(member).collect()
        } else {
            let requested: BTreeSet<Key> = query.members.iter().cloned().map(Key::from).collect();
            let here = requested
                .iter()
                .filter_map(|key| self.members.get_key_value(key));
            here.map(member).collect()
        };
        let more = members.len() > limit;
        members.truncate(limit);
        MemberList {
            counts: (!settling).then(|| self.counts()),
            partial: self.is_partial,
            members,
            more,
        }
    }

    fn take(&mut self, key: &Key) -> Option<MemberState> {
        let present = self.members.remove(key)?;
        self.texts -= texts(key, present.data.as_ref());
        if let Some(end) = present.end() {
            self.ends.remove(&(end, key.clone()));
        }
        Some(present)
    }

    fn put(&mut self, key: Key, present: MemberState) {
        self.texts += texts(&key, present.data.as_ref());
        self.ends
            .extend(present.end().map(|end| (end, key.clone())));
        self.members.insert(key, present);
    }
}

/// Returns the size of a member in a list, ignoring escapes.
pub(super) fn listed_bytes(key: &Key, data: Option<&MemberData>) -> u64 {
    texts(key, data) + LIST_ENTRY_OVERHEAD
}

fn texts(key: &Key, data: Option<&MemberData>) -> u64 {
    (key.1.as_str().len() + data.map_or(0, |data| data.as_str().len())) as u64
}
