//! Verdicts, which are the kinds of contract violation, and the report that counts them and keeps
//! the first evidence of each.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Serialize, Serializer};

/// Defines an enum `Verdict` from its documented variants and their names in reports.
#[macro_export]
macro_rules! verdicts {
    ($($(#[doc = $doc:literal])+ $variant:ident $name:literal;)*) => {
        /// A kind of contract violation (docs/contract.md).
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum Verdict {
            $($(#[doc = $doc])+ $variant,)*
        }

        impl Verdict {
            /// All verdicts, in the order in which reports list them.
            pub const ALL: &[Self] = &[$(Self::$variant,)*];

            /// Returns the verdict's name in reports.
            pub fn as_str(self) -> &'static str {
                match self {
                    $(Self::$variant => $name,)*
                }
            }
        }
    };
}

verdicts! {
    /// C1, C6: a slot has two different values.
    Diverged "DIVERGED";
    /// C7, R1: an acked durable message is missing from a majority.
    Lost "LOST";
    /// C6: a continuously attached subscriber received neither an acked ephemeral message nor a gap
    /// for it.
    LostSilent "LOST_SILENT";
    /// C5: an ack reports less durability than the topic's class and the requested level require.
    Downgraded "DOWNGRADED";
    /// C8: a message was never published with this content.
    Phantom "PHANTOM";
    /// C9: a message exists although all attempts to publish it were definitely rejected.
    AbortedRead "ABORTED_READ";
    /// C1: a message is in a different topic than it was published to.
    WrongTopic "WRONG_TOPIC";
    /// C10: a key, or a draft that was sent once, occupies two slots.
    Duplicated "DUPLICATED";
    /// C11: a key was acked although it was first used for another payload.
    KeyMismatch "KEY_MISMATCH";
    /// C2: a session skipped a slot.
    Skip "SKIP";
    /// C2, C24, R2: a session received a message twice, or went backwards.
    Repeated "REPEATED";
    /// C13, C15: a subscriber missed slots between sessions without receiving a gap.
    GapUnsignalled "GAP_UNSIGNALLED";
    /// C18: a subscriber went backwards, in position or in epoch.
    Stale "STALE";
    /// C15, C16, R2: a gap covers messages that were delivered, or could have been.
    FalseGap "FALSE_GAP";
    /// C17: a `position_ahead` gap occurred without an accepted data loss.
    Ahead "AHEAD";
    /// C19: a durable topic has a second epoch, without a deletion or an accepted data loss.
    EpochBroken "EPOCH_BROKEN";
    /// C4: a message is ordered before one that was acked before it was first sent.
    RealtimeOrder "REALTIME_ORDER";
    /// C3: two drafts of one stream are in the wrong order.
    PublisherOrder "PUBLISHER_ORDER";
    /// C20: a message was acked in an old epoch, although it was first sent after a newer one was
    /// seen.
    FenceBroken "FENCE_BROKEN";
    /// C22, C23: a `latest` response has a head below what was acked before the request.
    StaleHead "STALE_HEAD";
    /// C21, C26: a session lacks an acked message although it had time to receive it.
    Unseen "UNSEEN";
    /// C1, C7: the running hashes of two replicas differ at the same offset.
    ReplicaDiverged "REPLICA_DIVERGED";
    /// C26: after T_heal, a topic rejects publishes, or a live subscriber is not at the head.
    NotLive "NOT_LIVE";
    /// C31: a presence list, change or query response has a member that should have been removed.
    Ghost "GHOST";
    /// C29, C30: a full presence list or a query response lacks a member that is connected or in
    /// its grace period.
    Absent "ABSENT";
    /// C30: `left` or `joined` was reported for a member that stayed connected, or reconnected
    /// within its grace period.
    Flapped "FLAPPED";
    /// C28: a presence list or change is inconsistent with the messages before it.
    InconsistentList "MISFOLDED";
    /// C28: a presence member has an ID or data with which no client joined.
    UnknownMember "STRANGER";
    /// C32: `count` or `guests` does not match the listed members, or those that can be present.
    Miscounted "MISCOUNTED";
    /// C28: a stream, a subscription or the messages after a gap start with a change instead of a
    /// list.
    NoList "NO_LIST";
    /// C30: `joined`, `left` or a count was reported while the list was settling, or it settled for
    /// too long.
    Unsettled "UNSETTLED";
    /// H1, H2, P1, P2: a hook or device never accepted a message, or was sent a later one first.
    Undelivered "UNDELIVERED";
    /// H4: presence events do not alternate, or a room that everybody has left was not vacated.
    Unpaired "UNPAIRED";
    /// I1: a topic that fits into its share, and whose rules retain everything, has lost messages.
    Evicted "EVICTED";
    /// I3: a tenant was refused below its quota.
    RefusedEarly "REFUSED_EARLY";
    /// I3: without a fault to delay its measurements, a tenant grew too far beyond its quota.
    OverQuota "OVER_QUOTA";
    /// E1: a message follows the end of its topic.
    AfterEnd "AFTER_END";
    /// E1: a session, publisher or hook was told of an end that the topic does not have there.
    FalseEnd "FALSE_END";
    /// E1: a session stayed at the last position, and was not told of the end.
    Untold "UNTOLD";
    /// E2: a topic was abandoned less than `end_after` after its last message.
    EarlyEnd "EARLY_END";
    /// E2: a silent topic stayed open for too long in a healthy cluster.
    LateEnd "LATE_END";
    /// S1: a state differs from the fold of the messages up to its head.
    WrongState "WRONG_STATE";
    /// S2: a publish was stored although the value differed from its `expect_value`.
    LostUpdate "LOST_UPDATE";
    /// C36: a message was read after its deletion, or after a trim on request.
    Revived "REVIVED";
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

impl Serialize for Verdict {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_str(self.as_str())
    }
}

/// The evidence for a verdict, with identifiers that can be searched for in the observations.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Witness {
    pub topic: String,
    pub proof: String,
}

/// How much presence activity was checked. A message counts once, however many received it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct PresenceCounts {
    /// Connections and polls that joined a topic, or tried to.
    pub visits: u64,
    pub lists: u64,
    pub changes: u64,
    pub answers: u64,
    /// Members that a change reported as `left`.
    pub departures: u64,
    /// How often a member returned within its grace period, so that no change may be reported.
    pub returns: u64,
    /// Messages and query responses for which exactly one `count` was correct.
    pub exact: u64,
}

impl PresenceCounts {
    /// Returns a kind of event that was never checked. A presence run proves little until this is
    /// `None`.
    pub fn lacks(&self) -> Option<&'static str> {
        let counts = [
            (self.lists, "lists"),
            (self.changes, "changes"),
            (self.answers, "answers"),
            (self.departures, "departures"),
            (self.returns, "returns"),
        ];
        let lacking = counts.into_iter().find(|(count, _)| *count == 0);
        lacking.map(|(_, what)| what)
    }
}

impl fmt::Display for PresenceCounts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} joins: {} lists, {} changes and {} query responses checked, {} of them to the exact count; {} departures, {} returns within the grace",
            self.visits,
            self.lists,
            self.changes,
            self.answers,
            self.exact,
            self.departures,
            self.returns
        )
    }
}

/// What hooks and push devices were sent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct ReaderCounts {
    pub messages: u64,
    pub gaps: u64,
    pub presence_events: u64,
    pub notifications: u64,
    /// Notifications that a retried device skipped (P2).
    pub superseded: u64,
    pub refused: u64,
    pub repeated: u64,
}

impl fmt::Display for ReaderCounts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "hooks got {} messages, {} gaps and {} presence events; devices got {} notifications and skipped {}; {} requests refused, {} items repeated",
            self.messages,
            self.gaps,
            self.presence_events,
            self.notifications,
            self.superseded,
            self.refused,
            self.repeated
        )
    }
}

/// How far the tenants of a run went. Isolation is only verified where these are above 0.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct IsolationCounts {
    /// The topics of the flood that have lost messages.
    pub trimmed_topics: u64,
    pub quota_refusals: u64,
    /// The periods without faults in which a tenant at its limit kept publishing.
    pub full_periods: u64,
}

impl fmt::Display for IsolationCounts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} topics of a flood trimmed; {} refusals for a quota checked, and {} periods at its limit",
            self.trimmed_topics, self.quota_refusals, self.full_periods
        )
    }
}

/// How many ends were checked.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct EndCounts {
    /// The topics that have ended, including the abandoned ones.
    pub ended: u64,
    pub abandoned: u64,
    /// The sessions that were told of an end, the attempts that got `topic_ended`, and the ends that
    /// hooks accepted.
    pub told: u64,
    pub refused: u64,
    pub posted: u64,
    /// The topics that were abandoned in a healthy cluster, and the longest time from the deadline of
    /// one until a client knew that.
    pub timed: u64,
    pub longest_delay_ms: u64,
}

impl fmt::Display for EndCounts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} topics ended, {} of them abandoned; {} sessions, {} publishers and {} hooks told; without faults, {} abandoned at most {} ms late",
            self.ended,
            self.abandoned,
            self.told,
            self.refused,
            self.posted,
            self.timed,
            self.longest_delay_ms
        )
    }
}

/// How much state was checked.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct StateCounts {
    /// The responses and the maps of subscribers, and the names that were compared in them.
    pub states: u64,
    pub values: u64,
    /// Those of the values that were read after their topic's writer had ended it (S3).
    pub finals: u64,
    /// The stored messages with `expect_value`.
    pub conditional: u64,
    /// The values that were removed by deleting their messages.
    pub deletions: u64,
}

impl fmt::Display for StateCounts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} states with {} values checked ({} final), after {} conditional writes and {} deletions",
            self.states, self.values, self.finals, self.conditional, self.deletions
        )
    }
}

/// The event counts and verdicts of a run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Report {
    pub lines: u64,
    /// The number of publish attempts.
    pub sendings: u64,
    pub acked_durable: u64,
    pub refused: u64,
    pub unknown: u64,
    pub messages: u64,
    pub gaps: u64,
    pub sessions: u64,
    /// The number of final dumps of the replicas' contents.
    pub finals: u64,
    pub faults: u64,
    /// Acked ephemeral messages that were never delivered, and that a gap reported as lost.
    pub declared_loss: u64,
    pub presence: PresenceCounts,
    pub readers: ReaderCounts,
    pub isolation: IsolationCounts,
    pub ends: EndCounts,
    pub state: StateCounts,
    pub verdicts: BTreeMap<Verdict, u64>,
    pub first: BTreeMap<Verdict, Witness>,
}

impl Report {
    /// Returns how often a verdict was reported.
    pub fn count(&self, verdict: Verdict) -> u64 {
        self.verdicts.get(&verdict).copied().unwrap_or(0)
    }

    /// Returns true if no verdict was reported.
    pub fn is_clean(&self) -> bool {
        self.verdicts.values().all(|count| *count == 0)
    }

    pub(crate) fn record_violation(
        &mut self,
        verdict: Verdict,
        topic: &str,
        proof: impl FnOnce() -> String,
    ) {
        *self.verdicts.entry(verdict).or_default() += 1;
        self.first.entry(verdict).or_insert_with(|| Witness {
            topic: topic.to_owned(),
            proof: proof(),
        });
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "{} publish attempts: {} acked durable, {} refused, {} unknown; {} sessions got {} messages and {} gaps; {} faults; {} final dumps; {} declared losses",
            self.sendings,
            self.acked_durable,
            self.refused,
            self.unknown,
            self.sessions,
            self.messages,
            self.gaps,
            self.faults,
            self.finals,
            self.declared_loss
        )?;
        if self.presence != PresenceCounts::default() {
            writeln!(f, "{}", self.presence)?;
        }
        if self.readers != ReaderCounts::default() {
            writeln!(f, "{}", self.readers)?;
        }
        if self.isolation != IsolationCounts::default() {
            writeln!(f, "{}", self.isolation)?;
        }
        if self.ends != EndCounts::default() {
            writeln!(f, "{}", self.ends)?;
        }
        if self.state != StateCounts::default() {
            writeln!(f, "{}", self.state)?;
        }
        for &verdict in Verdict::ALL {
            writeln!(f, "{verdict:<16} {}", self.count(verdict))?;
            if let Some(witness) = self.first.get(&verdict) {
                writeln!(f, "    first: topic {}: {}", witness.topic, witness.proof)?;
            }
        }
        Ok(())
    }
}
