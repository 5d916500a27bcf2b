//! The results of `fanfare doctor URL`, formatted as text or JSON.

use std::collections::BTreeMap;
use std::time::Duration;

use fanfare_core::millis;
use serde_json::{Value, json};

use super::advice::Fault;
use crate::paint::{Painter, Style, wrap};

const WIDTH: usize = 96;
/// The name of the section about the node itself. If it is unreachable, no other check runs.
pub(super) const EDGE: &str = "edge";

/// A problem that a check found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Finding {
    pub(super) fault: Fault,
    /// The name of its section.
    pub(super) at: &'static str,
    pub(super) what: String,
}

/// The results of the checks for one transport.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Section {
    /// A transport such as `ws` or `sse`, `publish`, or `edge`.
    pub(super) name: &'static str,
    pub(super) times: Vec<(&'static str, Duration)>,
    pub(super) findings: Vec<Finding>,
    /// Information that does not indicate a fault.
    pub(super) notes: Vec<String>,
    /// Checks that were skipped, with the reasons.
    pub(super) skipped_checks: Vec<String>,
}

impl Section {
    pub(super) fn new(name: &'static str) -> Self {
        Self {
            name,
            ..Self::default()
        }
    }

    pub(super) fn time(&mut self, what: &'static str, took: Duration) {
        self.times.push((what, took));
    }

    pub(super) fn find(&mut self, fault: Fault, what: impl Into<String>) {
        let (at, what) = (self.name, what.into());
        self.findings.push(Finding { fault, at, what });
    }

    pub(super) fn skip(&mut self, check: String) {
        self.skipped_checks.push(check);
    }
}

/// The results of all checks.
#[derive(Clone, Debug, Default)]
pub(super) struct Report {
    pub(super) url: String,
    pub(super) topic: String,
    pub(super) proxy: Option<String>,
    /// Whether the node was reached without a proxy. `None` if unknown.
    pub(super) direct: Option<bool>,
    /// True if the port is open but TLS failed: only one side uses it, or the certificate is not
    /// trusted. The finding contains the advice.
    pub(super) no_tls: bool,
    /// The sections, in the order in which they were tested.
    pub(super) sections: Vec<Section>,
}

impl Report {
    pub(super) fn findings(&self) -> impl Iterator<Item = &Finding> {
        self.sections.iter().flat_map(|section| &section.findings)
    }

    /// Records whether the connection is direct. If it is, faults are attributed to the node.
    pub(super) fn set_direct(&mut self, direct: Option<bool>) {
        self.direct = direct;
        if direct != Some(true) {
            return;
        }
        let sections = self.sections.iter_mut();
        for finding in sections.flat_map(|section| &mut section.findings) {
            finding.fault = finding.fault.when_direct();
        }
    }

    /// Groups the findings by fault.
    pub(super) fn faults(&self) -> BTreeMap<Fault, Vec<&Finding>> {
        let mut out: BTreeMap<Fault, Vec<&Finding>> = BTreeMap::new();
        for finding in self.findings() {
            out.entry(finding.fault).or_default().push(finding);
        }
        out
    }

    /// Returns the suggested fixes for a fault. TLS failures get no proxy advice, because proxy
    /// settings cannot make a certificate trusted.
    fn remedies(&self, fault: Fault, what: &str) -> Vec<(&'static str, String)> {
        if self.no_tls {
            if !what.contains("--ca") {
                // The finding already contains the advice.
                return Vec::new();
            }
            let typed = format!("`fanfare doctor {} --ca FILE`", self.url);
            let what = format!("{typed}, with the certificate of your CA (`ca.pem`)");
            return vec![("here", what)];
        }
        let direct = self.direct == Some(true);
        let rows = fault.remedies_for(self.proxy.as_deref(), direct);
        rows.into_iter()
            .map(|(who, what)| (who, what.to_owned()))
            .collect()
    }

    pub(super) fn text(&self, paint: Painter) -> String {
        if let Some(cause) = self.findings().next().filter(|_| self.no_tls) {
            let mut lines = vec![paint.style(Style::Bad, &cause.what)];
            let remedies = self.remedies(cause.fault, &cause.what).into_iter();
            lines.extend(remedies.map(|(_, what)| format!("  -> {what}")));
            return lines.join("\n");
        }
        let between = match (&self.proxy, self.direct) {
            (_, Some(true)) => "direct, no proxy in between".to_owned(),
            (Some(proxy), _) => format!("through {proxy}"),
            (None, Some(false)) => "through an unknown proxy or address translation".to_owned(),
            (None, None) => "no proxy detected".to_owned(),
        };
        let mut lines = vec![format!("{} ({between})", self.url)];
        for section in &self.sections {
            lines.push(line(section, paint));
            let notes = section
                .notes
                .iter()
                .map(|note| format!("  {:10} note: {note}", ""));
            lines.extend(notes);
            let missing = section.skipped_checks.iter();
            lines.extend(missing.map(|why| {
                let text = format!("not checked: {why}");
                format!("  {:10} {}", "", paint.style(Style::Warn, &text))
            }));
        }
        let faults = self.faults();
        if faults.is_empty() {
            lines.push(paint.style(Style::Good, "no problems found"));
            return lines.join("\n");
        }
        lines.push(paint.style(Style::Bad, &format!("PROBLEMS: {}", faults.len())));
        for (fault, findings) in &faults {
            let name = paint.style(Style::Strong, fault.name());
            lines.push(format!("  {name}: {}", fault.means()));
            for finding in findings {
                let text = format!("{}: {}", label(finding.at), finding.what);
                lines.push(format!("    {}", wrap(&text, 6, WIDTH)));
            }
            for (proxy, remedy) in self.remedies(*fault, "") {
                let text = format!("{}: {remedy}", label(proxy));
                lines.push(format!("    -> {}", wrap(&text, 7, WIDTH)));
            }
        }
        lines.join("\n")
    }

    pub(super) fn as_json(&self) -> Value {
        let section = |section: &Section| {
            let time = |(what, took): &(&str, Duration)| {
                (format!("{}_ms", what.replace(' ', "_")), millis(*took))
            };
            let times: Value = section.times.iter().map(time).collect();
            json!({
                "name": section.name,
                "ok": section.findings.is_empty(),
                "times": times,
                "notes": section.notes,
                "not_checked": section.skipped_checks,
            })
        };
        let finding = |finding: &Finding| {
            let remedies = self.remedies(finding.fault, &finding.what);
            json!({
                "name": finding.fault.name(),
                "at": finding.at,
                "what": finding.what,
                "do": remedies.iter().map(|(who, what)| json!({ "in": who, "change": what })).collect::<Vec<_>>(),
            })
        };
        json!({
            "url": self.url,
            "topic": self.topic,
            "proxy": self.proxy,
            "direct": self.direct,
            "checks": self.sections.iter().map(section).collect::<Vec<_>>(),
            "findings": self.findings().map(finding).collect::<Vec<_>>(),
            "sound": self.findings().next().is_none(),
        })
    }
}

/// Returns the name to display for a section or component.
fn label(name: &str) -> &str {
    if name == EDGE { "node" } else { name }
}

/// Formats the summary line of a section.
fn line(section: &Section, paint: Painter) -> String {
    let mut words: Vec<String> = section
        .findings
        .iter()
        .map(|f| f.fault.name().to_owned())
        .collect();
    words.dedup();
    let times = section.times.iter();
    words.extend(times.map(|(what, took)| format!("{what} {}", shown(*took))));
    let verdict = match (section.findings.is_empty(), section.times.is_empty()) {
        (false, _) => paint.style(Style::Bad, "BAD  "),
        (true, true) => paint.style(Style::Warn, "-    "),
        (true, false) => paint.style(Style::Good, "ok   "),
    };
    format!(
        "  {:10} {verdict} {}",
        label(section.name),
        words.join(", ")
    )
    .trim_end()
    .to_owned()
}

/// Formats a duration in milliseconds or seconds.
pub(super) fn shown(time: Duration) -> String {
    match time.as_millis() {
        ms if ms < 1_000 => format!("{ms} ms"),
        _ => format!("{:.1} s", time.as_secs_f64()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_untrusted_certificate_is_reported_first() {
        let mut section = Section::new(EDGE);
        let why = "https://push.example:443: its TLS certificate was signed by an authority that is \
                   not trusted here: give the authority's certificate with --ca";
        section.find(Fault::Unreachable, why);
        let report = Report {
            url: "https://push.example".to_owned(),
            no_tls: true,
            sections: vec![section],
            ..Report::default()
        };
        let text = report.text(Painter::plain());
        let (first, rest) = text.split_once('\n').unwrap();
        assert_eq!(first, why);
        assert!(
            rest.starts_with("  -> `fanfare doctor https://push.example --ca FILE`"),
            "{rest}"
        );
        assert!(!text.contains("nginx"), "{text}");
        let finding = &report.as_json()["findings"][0];
        assert_eq!(finding["name"], "unreachable");
        assert_eq!(finding["do"][0]["in"], "here");
    }
}
