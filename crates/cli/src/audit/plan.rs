//! Chooses the events that apply to a cluster, and finds out what its logs cannot tell.

use std::collections::{BTreeMap, BTreeSet};

use fanfare_client::Ancestry;
use fanfare_core::credential::CLOCK_TOLERANCE_MS;
use fanfare_server::admin_json;
use fanfare_server::audit::{Record, Withdrawal};

use super::line::Event;
use super::logs::Logs;
use super::older;
use crate::ask::count;
use crate::missing::MissingShards;

/// The changes that are lost with a shard, and that no replay repeats.
const TOPIC_SETTINGS: [&str; 2] = ["topic created", "rules of a topic set"];
/// An action with one of these words changes a setting in the metadata.
const SETTING_WORDS: [&str; 5] = ["rule", "quota", "hook", "API key", "policy"];

/// The cluster in which the withdrawals are repeated.
#[derive(Default)]
pub struct Target {
    pub ancestry: Ancestry,
    pub shards: u32,
    pub missing: MissingShards,
    /// The time from which the logouts of its silent devices may be lost.
    pub copied_ms: Option<u64>,
    pub now_ms: u64,
    /// The further clusters whose lines apply, and whether the lines without a cluster do.
    pub relatives: Vec<String>,
    pub assumes_own: bool,
}

impl Target {
    fn accepts(&self, record: &Record) -> bool {
        let own = [&self.ancestry.cluster, &self.ancestry.predecessor];
        record.lineage == self.ancestry.lineage
            && (own.contains(&&record.cluster) || self.relatives.contains(&record.cluster))
    }

    fn has_written(&self, event: &Event) -> bool {
        event
            .record
            .as_ref()
            .is_some_and(|record| record.cluster == self.ancestry.cluster)
    }

    /// Returns false for a time whose changes are known to be in the snapshot.
    fn may_have_lost(&self, time_ms: u64) -> bool {
        let late_ms = time_ms.saturating_add(CLOCK_TOLERANCE_MS);
        self.ancestry.snapshot_ms.is_none_or(|ms| ms <= late_ms)
            || self.copied_ms.is_some_and(|ms| ms <= late_ms)
    }
}

/// A withdrawal to repeat.
pub struct Step<'a> {
    pub event: &'a Event,
    pub place: &'a str,
    pub at_ms: u64,
    pub withdrawal: Withdrawal,
}

/// A line that the operator must look at.
pub struct Omission<'a> {
    pub event: Option<&'a Event>,
    pub place: &'a str,
    pub why: String,
}

#[derive(Default)]
pub struct Plan<'a> {
    /// In the order of their lines' times.
    pub steps: Vec<Step<'a>>,
    /// The withdrawals that are not repeated, and the lines that may hide some.
    pub omissions: Vec<Omission<'a>>,
    /// The changes of settings that may be lost.
    pub settings: Vec<(&'a Event, &'a str)>,
    /// For each subject, the time up to which its revocations were lifted.
    pub lifted: BTreeMap<String, u64>,
    /// When each topic was last created by a request.
    pub created: BTreeMap<&'a str, u64>,
    pub notes: Vec<String>,
    /// Why the logs may lack logouts.
    pub doubt: Option<String>,
}

impl<'a> Plan<'a> {
    pub fn new(logs: &'a Logs, target: &Target) -> Self {
        let mut plan = Self::default();
        let recorded = logs.events.keys().filter(|event| event.record.is_some());
        let recorded = BTreeSet::from_iter(recorded.map(|event| event.time));
        let (mut own, mut others) = (Vec::new(), BTreeMap::<_, u64>::new());
        for (event, place) in &logs.events {
            match &event.record {
                Some(record) if target.accepts(record) => {
                    plan.add(event, place, record.withdrawal.clone(), target)
                }
                Some(record) => {
                    if target.may_have_lost(event.time.ms()) {
                        let is_related = record.lineage == target.ancestry.lineage;
                        *others.entry((&record.cluster, is_related)).or_default() += 1;
                    }
                    continue;
                }
                // This is a copy that was cut before its record, or the line that began a cluster.
                None if recorded.contains(&event.time)
                    || ["cluster created", "cluster restored"].contains(&&*event.act) =>
                {
                    continue;
                }
                None => plan.add_older(event, place, target),
            }
            own.push(event);
        }
        plan.check_reach(&own, target);
        for ((cluster, is_related), lines) in others {
            let mut note = format!("ignored {} of the cluster {cluster}", count(lines, "line"));
            if is_related {
                note += &format!(
                    ", which has the same origin. If it served your users, add --cluster {cluster}"
                );
                plan.doubt.get_or_insert_with(|| {
                    "the lines of a related cluster were ignored".to_owned()
                });
            }
            plan.notes.push(note);
        }
        plan.add_holes(logs, target);
        if !target.missing.is_empty() {
            plan.doubt = Some(format!("{} did not respond", target.missing));
        }
        plan
    }

    fn omit(&mut self, event: Option<&'a Event>, place: &'a str, why: &str) {
        let why = why.to_owned();
        self.omissions.push(Omission { event, place, why });
    }

    fn add(
        &mut self,
        event: &'a Event,
        place: &'a str,
        withdrawal: Option<Withdrawal>,
        target: &Target,
    ) {
        let at_ms = event
            .record
            .as_ref()
            .map_or(event.time.ms(), |record| record.at_ms);
        let Some(withdrawal) = withdrawal else {
            return self.add_setting(event, place, target);
        };
        if at_ms > target.now_ms.saturating_add(CLOCK_TOLERANCE_MS) {
            let why =
                "it is dated in the future, so it could withdraw what is newer: check the clocks";
            return self.omit(Some(event), place, why);
        }
        if !event.is_certain {
            // The snapshot shows what became of an earlier request.
            if !target.may_have_lost(event.time.ms()) {
                return;
            }
            // In doubt, tokens stay revoked. And without a snapshot's time, the request may have failed long ago.
            let is_lift = matches!(withdrawal, Withdrawal::Lift { .. });
            let is_broad = matches!(
                withdrawal,
                Withdrawal::Topic { .. }
                    | Withdrawal::Trim { .. }
                    | Withdrawal::Key { .. }
                    | Withdrawal::Hook { .. }
            );
            if is_lift || (is_broad && target.ancestry.snapshot_ms.is_none()) {
                let why =
                    "the node did not know whether this was done: check it, and remove the line";
                return self.omit(Some(event), place, why);
            }
        }
        if let Withdrawal::Lift {
            subject,
            revoked_ms,
        } = &withdrawal
        {
            let latest = self.lifted.entry(subject.clone()).or_default();
            *latest = (*latest).max(*revoked_ms);
        }
        self.steps.push(Step {
            event,
            place,
            at_ms,
            withdrawal,
        });
    }

    fn add_setting(&mut self, event: &'a Event, place: &'a str, target: &Target) {
        let (act, ancestry) = (event.act.as_str(), &target.ancestry);
        if act == "topic created" {
            self.created.insert(&event.what, event.time.ms());
        }
        // A cluster keeps its own changes, unless it has lost a shard or was started from cold copies.
        let is_lost = match (target.has_written(event), ancestry.is_held) {
            (true, false) => TOPIC_SETTINGS.contains(&act),
            (true, true) if ancestry.snapshot_ms.is_some() => false,
            _ => {
                TOPIC_SETTINGS.contains(&act) || SETTING_WORDS.iter().any(|word| act.contains(word))
            }
        };
        if is_lost && ancestry.snapshot_ms.is_none_or(|ms| ms <= event.time.ms()) {
            self.settings.push((event, place));
        }
    }

    fn add_older(&mut self, event: &'a Event, place: &'a str, target: &Target) {
        let (withdrawal, mut rest) = older::withdrawal(event);
        if withdrawal.is_some() && !target.assumes_own {
            rest =
                Some("an older release wrote it, without its cluster: see --assume-this-cluster");
        } else {
            self.add(event, place, withdrawal, target);
        }
        if let Some(why) = rest.filter(|_| target.may_have_lost(event.time.ms())) {
            self.omit(Some(event), place, why);
        }
    }

    /// Checks that the cluster's lines begin no later than its snapshot, and could include logouts.
    fn check_reach(&mut self, own: &[&Event], target: &Target) {
        let is_named = own.iter().any(|event| event.record.is_some());
        if own.is_empty() || !(is_named || target.assumes_own || !self.omissions.is_empty()) {
            let why =
                "no audit line names this cluster. For an older release, see --assume-this-cluster";
            return self.omit(None, "the logs", why);
        }
        let times = target
            .ancestry
            .snapshot_ms
            .into_iter()
            .chain(target.copied_ms);
        let Some(since_ms) = times.min() else { return };
        // The line of a snapshot is written just after its start.
        let reaches = |event: &&Event| {
            let slack_ms = if event.act == "snapshot started" {
                CLOCK_TOLERANCE_MS
            } else {
                0
            };
            event.time.ms() <= since_ms.saturating_add(slack_ms)
        };
        if !own.iter().any(reaches) {
            let why = format!(
                "they begin after {}, so earlier withdrawals may be missing",
                admin_json::time(since_ms)
            );
            // Without a snapshot's time, this one may be far too early.
            if target.ancestry.snapshot_ms.is_some() {
                self.omit(None, "the logs", &why);
            }
            self.doubt = Some(format!(
                "the logs begin after {}",
                admin_json::time(since_ms)
            ));
        } else if !own
            .iter()
            .any(|event| reaches(event) && event.record.is_some())
            || own
                .iter()
                .any(|event| event.record.is_none() && event.time.ms() >= since_ms)
        {
            self.doubt = Some("an older release has logged no logouts".to_owned());
        } else if !target.ancestry.is_held
            && own
                .iter()
                .any(|event| reaches(event) && target.has_written(event))
        {
            // The logs of the surviving nodes reach back far enough, and look complete without the others.
            let why = "the lost nodes have received logouts too. If their logs were included, run \
                       `fanfare push release`";
            self.doubt = Some(why.to_owned());
        }
    }

    fn add_holes(&mut self, logs: &'a Logs, target: &Target) {
        let whole = BTreeSet::from_iter(logs.events.keys().map(|event| event.time));
        for (time, place) in &logs.unreadable {
            if time.is_none_or(|time| !whole.contains(&time) && target.may_have_lost(time.ms())) {
                self.omit(
                    None,
                    place,
                    "this may be an audit line, but it is cut, changed or not in UTF-8",
                );
            }
        }
        for (time, place) in &logs.losses {
            if target.may_have_lost(time.ms()) {
                self.omit(
                    None,
                    place,
                    "the node has dropped lines here, which may have been withdrawals",
                );
            }
        }
    }
}
