//! Rules, their durations and their errors as text, with the names and units of the CLI flags.

use std::fmt;
use std::time::Duration;

use super::{BadRule, Definition, Kind, PatternRules, PushAfter, Value};
use crate::level::VALUE_AGES;

impl Definition {
    /// Returns the name of the rule's flag.
    pub fn flag(&self) -> String {
        self.name.replace('_', "-")
    }

    /// Parses the value of a rule of the kind [`Kind::Delay`].
    pub fn parse_delay(&self, raw: &str) -> Result<PushAfter, String> {
        // Released versions accept `M` as minutes for the older rules, so a refusal would break files.
        if self.level >= VALUE_AGES {
            refuse_months(raw)?;
        }
        raw.parse()
    }
}

impl fmt::Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Word(word) => f.write_str(word),
            Self::Number(number) => write!(f, "{number}"),
            Self::Age(time) => f.write_str(&age(*time)),
            Self::Delay(delay) => write!(f, "{delay}"),
            Self::Switch(is_on) => write!(f, "{is_on}"),
        }
    }
}

impl fmt::Display for PatternRules {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let configured = Definition::set_in(self);
        let configured = configured.map(|(rule, value)| format!("{} {value}", rule.flag()));
        match configured.collect::<Vec<_>>().as_slice() {
            [] => f.write_str("the defaults"),
            configured => f.write_str(&configured.join(", ")),
        }
    }
}

impl fmt::Display for PushAfter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Off => f.write_str("off"),
            Self::Delay(Duration::ZERO) => f.write_str("0s"),
            Self::Delay(delay) => f.write_str(&age(delay)),
        }
    }
}

impl std::str::FromStr for PushAfter {
    type Err = String;

    fn from_str(raw: &str) -> Result<Self, String> {
        if raw.trim().eq_ignore_ascii_case("off") {
            return Ok(Self::Off);
        }
        let why = |_| format!("`{raw}` is neither `off` nor a time with a unit, such as 0s or 10s");
        parse_duration(raw).map(Self::Delay).map_err(why)
    }
}

impl fmt::Display for BadRule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { rule, low, high } = *self;
        let shown = |limit: u64| match Definition::named(rule).map(|rule| rule.kind) {
            Some(Kind::Size(_)) => size(limit),
            Some(Kind::Delay(_)) if limit == 0 => "0 s".to_owned(),
            Some(Kind::Age(_) | Kind::Delay(_)) => {
                let age = age(Duration::from_secs(limit));
                let unit = age.trim_start_matches(|c: char| c.is_ascii_digit());
                format!("{} {unit}", age.trim_end_matches(unit))
            }
            Some(Kind::Word { .. } | Kind::Count(_) | Kind::Switch(_)) | None => limit.to_string(),
        };
        let (low, high) = (shown(low), shown(high));
        write!(f, "`{rule}` must be from {low} to {high}")
    }
}

impl std::error::Error for BadRule {}

/// Formats a size in the largest unit that divides it evenly.
pub fn size(bytes: u64) -> String {
    let units = [
        ("TiB", 1 << 40),
        ("GiB", 1 << 30),
        ("MiB", 1 << 20),
        ("KiB", 1 << 10),
    ];
    let fits = units
        .into_iter()
        .find(|(_, unit)| bytes > 0 && bytes.is_multiple_of(*unit));
    match fits {
        Some((name, unit)) => format!("{} {name}", bytes / unit),
        None => format!("{bytes} bytes"),
    }
}

/// Formats a duration in the largest unit that divides it evenly, as the CLI flags accept it.
pub fn age(time: Duration) -> String {
    let ms = time.as_millis();
    let units = [
        ("d", 86_400_000),
        ("h", 3_600_000),
        ("m", 60_000),
        ("s", 1_000),
    ];
    let fits = units
        .into_iter()
        .find(|(_, unit)| ms > 0 && ms.is_multiple_of(*unit));
    match fits {
        Some((name, unit)) => format!("{}{name}", ms / unit),
        None => format!("{ms}ms"),
    }
}

/// Parses a retention period. This is stricter than [`parse_duration`], because a mistake drops messages.
pub fn parse_age(raw: &str) -> Result<Duration, String> {
    refuse_months(raw)?;
    parse_duration(raw)
}

/// Returns true if a time has the unit `M`. [`parse_duration`] reads that unit as minutes, but in a
/// node's configuration file it means months.
pub fn may_mean_months(raw: &str) -> bool {
    let mut units = raw.split(|c: char| c.is_ascii_digit());
    units.any(|unit| unit.trim() == "M")
}

fn refuse_months(raw: &str) -> Result<(), String> {
    if may_mean_months(raw) {
        let why = "is it minutes or months? Write `m` for minutes, and days for months, as in 30d";
        return Err(format!("`{raw}`: {why}"));
    }
    Ok(())
}

/// Parses numbers with units, such as `500ms`, `90s`, `24h`, `7d`, `1 day` or `1h30m`.
pub fn parse_duration(raw: &str) -> Result<Duration, String> {
    let is_digit = |c: char| c.is_ascii_digit();
    let (mut rest, mut total_ms, mut last_unit_ms) = (raw.trim(), 0, u64::MAX);
    loop {
        let (number, after) = rest.split_at(rest.find(|c| !is_digit(c)).unwrap_or(rest.len()));
        let (unit, after) = after.split_at(after.find(is_digit).unwrap_or(after.len()));
        let number: u64 = number
            .parse()
            .map_err(|_| format!("`{raw}` is not a time, such as 90s, 24h or 30d"))?;
        let unit_ms = match &*unit.trim().to_lowercase() {
            "ms" => 1,
            "s" | "sec" | "second" | "seconds" => 1_000,
            "m" | "min" | "minute" | "minutes" => 60_000,
            "h" | "hour" | "hours" => 3_600_000,
            "d" | "day" | "days" => 86_400_000,
            "w" | "week" | "weeks" => 604_800_000,
            "." | "," => return Err(format!("`{raw}` needs whole numbers, as in 90m or 1h30m")),
            _ => {
                return Err(format!(
                    "`{raw}` needs a unit: ms, s, m, h, d or w, as in 30d"
                ));
            }
        };
        // The author of `1m15d` means a month.
        if unit_ms >= last_unit_ms {
            return Err(format!(
                "`{raw}` needs its larger units first, as in 1h30m, where `m` is minutes"
            ));
        }
        total_ms = (number.checked_mul(unit_ms))
            .and_then(|ms| ms.checked_add(total_ms))
            .ok_or(format!("`{raw}` is too long"))?;
        if after.is_empty() {
            return Ok(Duration::from_millis(total_ms));
        }
        (rest, last_unit_ms) = (after, unit_ms);
    }
}

#[cfg(test)]
mod tests;
