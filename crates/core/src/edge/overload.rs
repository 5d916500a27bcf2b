//! Tells an overload from a burst, and describes it to the operator: which work waits, and whose
//! it is. A node shows [`Overload`] the reports of its admission queue.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use crate::admission::{Bottleneck, Class, ClassReport, Report};
use crate::id::NodeId;

/// The time between reports, which is short enough to show an overload within seconds.
pub const REPORT_INTERVAL: Duration = Duration::from_secs(1);
/// The beginning of the remark, by which the console recognizes it.
pub const REMARK_PREFIX: &str = "it is overloaded. ";
/// Refused clients stay away for up to five seconds, so a shorter pause does not end an overload.
const KEPT_REPORTS: usize = 5;
/// A burst of one second can appear in two reports, so an overload needs three.
const MIN_REPORTS: usize = 3;
/// A flow with less than this share of the waiters is one of a crowd, and is not named.
const MIN_NAMED_PERCENT: usize = 25;
/// Users choose the names of flows, and a remark must stay readable.
const MAX_NAME_CHARS: usize = 160;

/// The recent state of one class of work.
#[derive(Clone, Copy, Debug)]
pub struct ClassLoad {
    pub class: Class,
    pub is_overloaded: bool,
    /// The longest wait in the kept reports.
    pub delay: Duration,
    pub waiting: usize,
    /// The refusals since the node started.
    pub refused: u64,
}

/// Decides which classes of work overload a node.
#[derive(Debug)]
pub struct Overload {
    reports: VecDeque<Report>,
    classes: Vec<ClassLoad>,
}

impl Default for Overload {
    fn default() -> Self {
        let idle = |class: &Class| ClassLoad {
            class: *class,
            is_overloaded: false,
            delay: Duration::ZERO,
            waiting: 0,
            refused: 0,
        };
        Self {
            reports: VecDeque::new(),
            classes: Class::ALL.iter().map(idle).collect(),
        }
    }
}

impl Overload {
    /// Takes the report of the last [`REPORT_INTERVAL`]. Returns true if a class has become
    /// overloaded.
    pub fn observe(&mut self, report: Report) -> bool {
        for (load, latest) in self.classes.iter_mut().zip(&report.classes) {
            load.waiting = latest.waiting;
            load.refused += latest.refused;
        }
        if self.reports.len() == KEPT_REPORTS {
            self.reports.pop_front();
        }
        self.reports.push_back(report);
        let mut has_begun = false;
        for (at, load) in self.classes.iter_mut().enumerate() {
            let needed = if load.is_overloaded { 1 } else { MIN_REPORTS };
            let is_overloaded = congested(&self.reports, at).count() >= needed;
            has_begun |= is_overloaded && !load.is_overloaded;
            load.is_overloaded = is_overloaded;
            let delays = self.reports.iter().map(|report| report.classes[at].delay);
            load.delay = delays.max().unwrap_or_default();
        }
        has_begun
    }

    #[must_use]
    pub fn classes(&self) -> &[ClassLoad] {
        &self.classes
    }

    /// Describes the overload, if there is one. The text may contain users' control characters.
    #[must_use]
    pub fn remark(&self, name_of: impl Fn(NodeId) -> String) -> Option<String> {
        let overloaded = (0..self.classes.len()).filter(|at| self.classes[*at].is_overloaded);
        let classes: String = overloaded.map(|at| self.describe(at)).collect();
        if classes.is_empty() {
            return None;
        }
        let remedy = self.remedy(name_of);
        Some(format!("{REMARK_PREFIX}{classes}{remedy}"))
    }

    fn describe(&self, at: usize) -> String {
        let load = &self.classes[at];
        let work = match load.class {
            Class::Handshake => "New connections",
            Class::Publish => "Publishes",
            Class::Read => "Subscriptions and reads",
            Class::CatchUp => "Subscribers that are catching up",
            Class::Live => "Live sessions",
        };
        let delay = load.delay.as_millis();
        let reports = || congested(&self.reports, at);
        let refusals = match reports().any(|report| report.refused > 0) {
            true => ", and some are refused",
            false => "",
        };
        // While a flood backs off, the latest report may name a bystander.
        let fullest = reports().max_by_key(|report| report.waiting);
        let source = fullest.and_then(source).unwrap_or_default();
        format!("{work} wait up to {delay} ms{refusals}{source}. ")
    }

    /// Returns the bottleneck that the most reports name.
    fn bottleneck(&self) -> Option<Bottleneck> {
        let mut counts = BTreeMap::<Bottleneck, usize>::new();
        for bottleneck in self.reports.iter().flat_map(|report| &report.bottlenecks) {
            *counts.entry(*bottleneck).or_default() += 1;
        }
        let most_frequent = counts.into_iter().max_by_key(|(_, count)| *count);
        most_frequent.map(|(bottleneck, _)| bottleneck)
    }

    /// Names the resource for which work waits, and what would help.
    fn remedy(&self, name_of: impl Fn(NodeId) -> String) -> String {
        let (resource, advice) = match self.bottleneck() {
            Some(Bottleneck::OwnCpu) => ("this node's CPU".to_owned(), "add CPU or nodes"),
            Some(Bottleneck::Cpu(node)) => (
                format!("the CPU of {}", name_of(node)),
                "add CPU or storage nodes",
            ),
            Some(Bottleneck::DiskWrites(node)) => (
                format!("the rate at which {} can write", name_of(node)),
                "use disks with more bandwidth, or spread the messages over more topics and nodes",
            ),
            Some(Bottleneck::DiskReads(node)) => (
                format!("the rate at which {} can read from its disk", name_of(node)),
                "use a faster disk, or raise `history.budget`",
            ),
            Some(Bottleneck::Memory(node)) => (
                format!(
                    "the memory for requests that await a response from {}",
                    name_of(node)
                ),
                "check the network and the time of a sync. More CPU would not help",
            ),
            None => {
                return "No CPU or disk is known to be saturated. If this lasts, look for a node \
                        that does not respond, or a shard without a leader"
                    .to_owned();
            }
        };
        format!("The limit is {resource}. If this lasts, slow down these clients, or {advice}")
    }
}

/// Returns the reports in which a class did not keep up. A queue that has emptied again, such as
/// that of a large broadcast, did keep up.
fn congested(reports: &VecDeque<Report>, at: usize) -> impl Iterator<Item = &ClassReport> {
    reports.iter().filter_map(move |report| {
        let class = &report.classes[at];
        let is_late = class.waiting > 0 && class.delay > report.target;
        (is_late || class.refused > 0).then_some(class)
    })
}

/// Says whose work waits.
fn source(report: &ClassReport) -> Option<String> {
    let (name, count) = report.largest.as_ref()?;
    let (waiting, flows) = (report.waiting, report.flows);
    if count * 100 < waiting * MIN_NAMED_PERCENT {
        return Some(format!(" ({waiting} waiting, from {flows} sources)"));
    }
    let mut shown: String = name.chars().take(MAX_NAME_CHARS).collect();
    if shown.len() < name.len() {
        shown.push('…');
    }
    // A name that could close its quotes could pass for the node's own advice.
    let shown = shown.replace('`', "\\u0060");
    Some(format!(" ({waiting} waiting, {count} from `{shown}`)"))
}

#[cfg(test)]
mod tests;
