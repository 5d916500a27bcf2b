//! Formats the outcome of a run as a table.

use std::collections::BTreeMap;
use std::fmt::{self, Display, Formatter};
use std::time::Duration;

use fanfare_checker::{OnlineChecker, Verdict};

use super::limits::Limits;
use super::outcome::{Outcome, Rate, ResourceUsage, share};

impl Display for Outcome {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}", self.setting)?;
        if self.interrupted {
            writeln!(f, "interrupted: these are the results so far")?;
        }
        if !self.unreached.is_empty() {
            let list = self.unreached.join(", ");
            writeln!(f, "could not be reached, and left out: {list}")?;
        }
        writeln!(f, "measured for {:.1} s\n", self.measured.as_secs_f64())?;
        writeln!(
            f,
            "{:<20} {:>9} {:>11} {:>8} {:>8} {:>8} {:>8} {:>8}",
            "", "a second", "in all", "p50", "p90", "p99", "p99.9", "max"
        )?;
        let (published, delivered) = (&self.published, &self.delivered);
        rows(f, "publish to ack", &published.acked, &published.by_way)?;
        rows(f, "publish to delivery", &delivered.all, &delivered.by_way)?;
        writeln!(f)?;
        self.problems(f)?;
        self.violations(f)?;
        self.machine(f)
    }
}

impl Outcome {
    /// Writes one line for each kind of problem that occurred.
    fn problems(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let (published, delivered) = (&self.published, &self.delivered);
        let kept_up = " that were due: the cluster or this process did not keep up";
        counted(f, "not sent", published.unsent, kept_up)?;
        reasons(f, "refused", &published.refused)?;
        reasons(f, "unknown", &published.unknown)?;
        reasons(f, "gave up", &self.failed)?;
        counted(f, "dropped by us", delivered.drops, ", resumed")?;
        reasons(f, "sessions cut", &delivered.cuts)?;
        for (reason, gaps) in &delivered.gaps {
            let (reported, missed) = (grouped(gaps.reported), grouped(gaps.missed));
            writeln!(
                f,
                "{:<14} {reported} {reason}, {missed} messages left out",
                "gaps told"
            )?;
        }
        let foreign = " messages of other publishers";
        counted(f, "foreign", delivered.foreign, foreign)?;
        let behind = " subscribers were still missing messages at the end";
        counted(f, "behind", delivered.behind, behind)?;
        let unread = " of them had given up or were not connected: what they did not read does not count as lost";
        counted(f, "unread", delivered.unread, unread)
    }

    fn violations(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let counts = [
            ("lost", Verdict::Lost),
            ("repeated", Verdict::Repeated),
            ("skipped", Verdict::Skip),
            ("unsignalled gaps", Verdict::GapUnsignalled),
            ("out of order", Verdict::PublisherOrder),
        ];
        let words = counts.map(|(word, verdict)| format!("{} {word}", self.report.count(verdict)));
        writeln!(f, "{:<14} {}", "verified", words.join(", "))?;
        for verdict in OnlineChecker::DETECTED {
            let Some(witness) = self.report.first.get(&verdict) else {
                continue;
            };
            let count = self.report.count(verdict);
            writeln!(
                f,
                "  {verdict} {count}, first: {}: {}",
                witness.topic, witness.proof
            )?;
        }
        Ok(())
    }

    fn machine(&self, f: &mut Formatter<'_>) -> fmt::Result {
        for (pid, used) in &self.servers {
            self.used(f, &format!("server {pid}"), used)?;
        }
        if fanfare_host::system::IS_LINUX {
            self.used(f, "this process", &self.own)?;
        }
        for limits in &self.limits {
            limits.row(f)?;
        }
        let Some(each) = self.cpu_per_delivery() else {
            return Ok(());
        };
        let relative = match self.limits.iter().map(|l| l.send_cpu).min() {
            Some(send) if !send.is_zero() => {
                let ratio = each.as_secs_f64() / send.as_secs_f64();
                format!(", {ratio:.2} of a bare send")
            }
            Some(_) | None => String::new(),
        };
        writeln!(
            f,
            "{:<14} {} of the servers' CPU, publishing included{relative}",
            "a delivery",
            nanos(each)
        )
    }

    fn used(&self, f: &mut Formatter<'_>, name: &str, used: &ResourceUsage) -> fmt::Result {
        let cores = share(used.cpu, self.measured);
        let mib = used.resident as f64 / f64::from(1 << 20);
        writeln!(f, "{name:<14} {cores:.2} cores, {mib:.1} MiB")
    }
}

impl Limits {
    fn row(&self, f: &mut Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "{:<14} send of {} B {} of CPU; loopback there and back p50 {} p99 {}; fdatasync p50 {} p99 {}",
            "this machine",
            self.bytes,
            nanos(self.send_cpu),
            micros(self.round.p50),
            micros(self.round.p99),
            micros(self.fdatasync.p50),
            micros(self.fdatasync.p99),
        )
    }
}

fn rows(f: &mut Formatter<'_>, name: &str, all: &Rate, by_way: &[Rate]) -> fmt::Result {
    row(f, name, all)?;
    if by_way.len() > 1 {
        for way in by_way {
            row(f, &format!("  {}", way.way), way)?;
        }
    }
    Ok(())
}

fn row(f: &mut Formatter<'_>, name: &str, rate: &Rate) -> fmt::Result {
    let all = &rate.latency;
    let second = format!("{:.0}", rate.rate);
    let second = second.parse().map_or(second, grouped);
    write!(f, "{name:<20} {second:>9} {:>11}", grouped(rate.count))?;
    for value in [all.p50, all.p90, all.p99, all.p999, all.max] {
        let shown = match all.count {
            0 => "-".to_owned(),
            _ => micros(value),
        };
        write!(f, " {shown:>8}")?;
    }
    writeln!(f)
}

/// Writes a count, unless it is zero.
fn counted(f: &mut Formatter<'_>, name: &str, count: u64, what: &str) -> fmt::Result {
    match count {
        0 => Ok(()),
        _ => writeln!(f, "{name:<14} {}{what}", grouped(count)),
    }
}

fn reasons(f: &mut Formatter<'_>, name: &str, all: &BTreeMap<String, u64>) -> fmt::Result {
    for (reason, count) in all {
        writeln!(f, "{name:<14} {} {reason}", grouped(*count))?;
    }
    Ok(())
}

/// Formats a latency with three significant digits and a unit.
pub(super) fn micros(value: u64) -> String {
    match value {
        0..1_000 => format!("{value} µs"),
        1_000..10_000 => format!("{:.2} ms", value as f64 / 1e3),
        10_000..100_000 => format!("{:.1} ms", value as f64 / 1e3),
        100_000..1_000_000 => format!("{:.0} ms", value as f64 / 1e3),
        _ => format!("{:.2} s", value as f64 / 1e6),
    }
}

fn nanos(time: Duration) -> String {
    match time.as_nanos() {
        value @ 0..1_000 => format!("{value} ns"),
        value => format!("{:.2} µs", value as f64 / 1e3),
    }
}

/// Formats a number with thousands separators.
pub(super) fn grouped(number: u64) -> String {
    let digits = number.to_string();
    let mut out = String::with_capacity(digits.len() + digits.len() / 3);
    for (at, digit) in digits.chars().enumerate() {
        if at > 0 && (digits.len() - at).is_multiple_of(3) {
            out.push(',');
        }
        out.push(digit);
    }
    out
}

#[cfg(test)]
mod tests;
