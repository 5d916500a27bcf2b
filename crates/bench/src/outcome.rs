//! The results of a run, and their JSON form. Latencies are in whole µs.

use std::collections::BTreeMap;
use std::time::Duration;

use fanfare_checker::{OnlineChecker, Report};
use serde_json::{Value, json};

use super::latency::Latency;
use super::limits::Limits;

/// The count, rate and latency of acks or deliveries on one transport.
#[derive(Clone, Debug, Default)]
pub struct Rate {
    /// The name of the transport, such as `grpc` or `ws`, or `all` for the total.
    pub way: String,
    /// The count over the whole run.
    pub count: u64,
    /// The count per second during the measurement.
    pub rate: f64,
    /// The latency of the messages that were scheduled during the measurement.
    pub latency: Latency,
}

impl Rate {
    fn json(&self) -> Value {
        json!({ "way": self.way, "count": self.count, "per_second": round(self.rate), "latency": self.latency.json() })
    }
}

/// The results of publishing.
#[derive(Clone, Debug, Default)]
pub struct Published {
    /// Drafts submitted over the whole run.
    pub sent: u64,
    /// Acks on all transports.
    pub acked: Rate,
    /// Acks per transport.
    pub by_way: Vec<Rate>,
    /// Drafts that were due at the fixed rate but never submitted, because the cluster or this
    /// process did not keep up.
    pub unsent: u64,
    /// Definite failures, by error code.
    pub refused: BTreeMap<String, u64>,
    /// Unknown outcomes, by reason.
    pub unknown: BTreeMap<String, u64>,
}

/// What the subscribers received.
#[derive(Clone, Debug, Default)]
pub struct Delivered {
    pub all: Rate,
    pub by_way: Vec<Rate>,
    /// Gaps received, by reason.
    pub gaps: BTreeMap<String, Gaps>,
    /// Messages on the run's topics that this run did not publish.
    pub foreign: u64,
    /// Responses to subscribe requests, one per topic and session.
    pub attached: u64,
    /// Connections that were dropped on purpose.
    pub drops: u64,
    /// Sessions that ended for other reasons, by reason.
    pub cuts: BTreeMap<String, u64>,
    /// Subscribers that had not received all acked messages when the run ended.
    pub behind: u64,
    /// How many of those had failed or were disconnected. What they did not read is not counted as
    /// lost.
    pub unread: u64,
}

/// The gaps that have one reason.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Gaps {
    pub reported: u64,
    /// The number of missed messages, where it is known.
    pub missed: u64,
}

/// The resources that a process used during the measurement.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ResourceUsage {
    pub cpu: Duration,
    /// The peak resident memory that was observed, in bytes.
    pub resident: u64,
}

/// The results of a run.
#[derive(Clone, Debug, Default)]
pub struct Outcome {
    /// True if the run was stopped early.
    pub interrupted: bool,
    /// A description of the plan.
    pub setting: String,
    /// Addresses that could not be reached. The run continued without them.
    pub unreached: Vec<String>,
    /// The duration of the measurement.
    pub measured: Duration,
    pub published: Published,
    pub delivered: Delivered,
    /// Clients that failed permanently, by reason.
    pub failed: BTreeMap<String, u64>,
    pub report: Report,
    /// The resource usage of the nodes in the plan, by process ID.
    pub servers: Vec<(u32, ResourceUsage)>,
    /// The resource usage of the load generator.
    pub own: ResourceUsage,
    /// The machine's baseline, before and after the run.
    pub limits: Vec<Limits>,
}

impl Outcome {
    /// Returns the number of contract violations.
    pub fn verdicts(&self) -> u64 {
        self.report.verdicts.values().sum()
    }

    /// Returns true if there were no violations and no client failed.
    pub fn is_clean(&self) -> bool {
        self.verdicts() == 0 && self.failed.is_empty()
    }

    /// Returns the servers' CPU time per delivery, or `None` if nothing was delivered or no server
    /// was measured.
    pub fn cpu_per_delivery(&self) -> Option<Duration> {
        let used: Duration = self.servers.iter().map(|(_, used)| used.cpu).sum();
        let deliveries = self.delivered.all.rate * self.measured.as_secs_f64();
        let known = !self.servers.is_empty() && deliveries >= 1.0;
        known.then(|| used.div_f64(deliveries))
    }

    /// Returns the results as JSON.
    pub fn json(&self) -> Value {
        let (published, delivered) = (&self.published, &self.delivered);
        let rates = |all: &[Rate]| all.iter().map(Rate::json).collect::<Vec<_>>();
        let gaps: BTreeMap<_, _> = delivered
            .gaps
            .iter()
            .map(|(reason, gaps)| {
                let row = json!({ "told": gaps.reported, "missed": gaps.missed });
                (reason, row)
            })
            .collect();
        let verdicts: BTreeMap<_, _> = OnlineChecker::DETECTED
            .iter()
            .map(|verdict| (verdict.as_str(), self.report.count(*verdict)))
            .collect();
        let servers = self.servers.iter();
        let servers = servers.map(|(pid, used)| used_json(Some(*pid), used, self.measured));
        json!({
            "clean": self.is_clean(),
            "interrupted": self.interrupted,
            "setting": self.setting,
            "unreached": self.unreached,
            "measured_seconds": round(self.measured.as_secs_f64()),
            "published": {
                "sent": published.sent,
                "acked": published.acked.json(),
                "by_way": rates(&published.by_way),
                "unsent": published.unsent,
                "refused": published.refused,
                "unknown": published.unknown,
            },
            "delivered": {
                "all": delivered.all.json(),
                "by_way": rates(&delivered.by_way),
                "gaps": gaps,
                "foreign": delivered.foreign,
                "attached": delivered.attached,
                "drops": delivered.drops,
                "cuts": delivered.cuts,
                "behind": delivered.behind,
                "unread": delivered.unread,
            },
            "failed": self.failed,
            "verdicts": verdicts,
            "first": self.report.first,
            "servers": servers.collect::<Vec<_>>(),
            "own": fanfare_host::system::IS_LINUX.then(|| used_json(None, &self.own, self.measured)),
            "cpu_of_a_delivery_ns": self.cpu_per_delivery().map(nanos),
            "limits": self.limits.iter().map(limits_json).collect::<Vec<_>>(),
        })
    }
}

fn used_json(pid: Option<u32>, used: &ResourceUsage, measured: Duration) -> Value {
    let mut row = json!({
        "cpu_ms": u64::try_from(used.cpu.as_millis()).unwrap_or(u64::MAX),
        "cores": round(share(used.cpu, measured)),
        "resident_bytes": used.resident,
    });
    if let Some(pid) = pid {
        row["pid"] = json!(pid);
    }
    row
}

fn limits_json(limits: &Limits) -> Value {
    json!({
        "send_bytes": limits.bytes,
        "send_cpu_ns": nanos(limits.send_cpu),
        "round": limits.round.json(),
        "fdatasync": limits.fdatasync.json(),
    })
}

/// Returns the average number of busy cores.
pub(super) fn share(cpu: Duration, of: Duration) -> f64 {
    match of.is_zero() {
        true => 0.0,
        false => cpu.as_secs_f64() / of.as_secs_f64(),
    }
}

fn nanos(time: Duration) -> u64 {
    u64::try_from(time.as_nanos()).unwrap_or(u64::MAX)
}

fn round(number: f64) -> f64 {
    (number * 1_000.0).round() / 1_000.0
}
