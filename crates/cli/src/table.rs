//! Formats tables, durations and sizes for the terminal.

use std::time::{Duration, UNIX_EPOCH};

/// The one function that escapes text for a terminal. The log uses it, too.
pub use fanfare_host::escape_controls as escape_for_terminal;

/// Formats a wall-clock time in UTC, to the second.
pub fn time(wall_ms: u64) -> String {
    const END_OF_9999: u64 = 253_402_300_799_999;
    let time = UNIX_EPOCH + Duration::from_millis(wall_ms.min(END_OF_9999));
    humantime::format_rfc3339_seconds(time).to_string()
}

/// Formats rows as aligned columns, without trailing spaces. `head` holds the column names,
/// separated by `|`. A name that starts with `>` is a right-aligned column.
pub fn table<const N: usize>(head: &str, rows: &[[String; N]]) -> Vec<String> {
    let (mut names, mut right) = ([""; N], [false; N]);
    for (at, name) in head.split('|').enumerate() {
        right[at] = name.starts_with('>');
        names[at] = name.trim_start_matches('>');
    }
    let width = |at: usize| {
        let cells = rows.iter().map(|row| row[at].chars().count());
        cells.chain([names[at].len()]).max().unwrap_or(0)
    };
    let widths: [usize; N] = std::array::from_fn(width);
    let line = |row: [&str; N]| {
        let mut out = String::new();
        for ((cell, width), right) in row.into_iter().zip(widths).zip(right) {
            let pad = " ".repeat(width.saturating_sub(cell.chars().count()));
            out.push_str(&match right {
                true => format!("{pad}{cell}  "),
                false => format!("{cell}{pad}  "),
            });
        }
        out.trim_end().to_owned()
    };
    let cells = |row: &[String; N]| line(std::array::from_fn(|at| row[at].as_str()));
    std::iter::once(line(names))
        .chain(rows.iter().map(cells))
        .collect()
}

/// Formats a duration in a single unit.
pub fn age(time: Duration) -> String {
    match time.as_secs() {
        s if s < 120 => format!("{s}s"),
        s if s < 7_200 => format!("{}m", s / 60),
        s if s < 172_800 => format!("{}h", s / 3_600),
        s => format!("{}d", s / 86_400),
    }
}

/// Formats a value, or `-` if there is none.
pub fn or_dash(value: Option<impl ToString>) -> String {
    value.map_or_else(|| "-".to_owned(), |value| value.to_string())
}

/// Formats a size in a single unit.
pub fn bytes(count: u64) -> String {
    const UNITS: [&str; 5] = ["B", "KiB", "MiB", "GiB", "TiB"];
    let mut left = count;
    let mut unit = 0;
    while left >= 10_240 && unit + 1 < UNITS.len() {
        left /= 1_024;
        unit += 1;
    }
    format!("{left} {}", UNITS[unit])
}

/// Escapes untrusted text, such as a subject or a user agent, with [`escape_for_terminal`] and
/// truncates it to `max_chars` characters.
pub fn sanitize(text: &str, max_chars: usize) -> String {
    let shown = escape_for_terminal(text);
    match shown.chars().count() > max_chars {
        true => {
            let kept: String = shown.chars().take(max_chars.saturating_sub(1)).collect();
            format!("{kept}…")
        }
        false => shown,
    }
}

/// Returns the sanitized text, or `-` if there is none.
pub fn optional(text: Option<&str>, max_chars: usize) -> String {
    sanitize(text.unwrap_or("-"), max_chars)
}

/// Formats the subject that created something, which is empty for a caller without a credential.
pub fn author(subject: Option<&str>) -> String {
    match subject {
        Some("") => "(no credential)".to_owned(),
        _ => optional(subject, 128),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_right_aligned() {
        let rows = [
            ["a".to_owned(), "7".to_owned()],
            ["long".to_owned(), "1200".to_owned()],
        ];
        let lines = table("NAME|>LAG", &rows);
        assert_eq!(lines, ["NAME   LAG", "a        7", "long  1200"]);
    }

    #[test]
    fn ages_and_sizes_are_short() {
        let ages = [5, 119, 600, 7_200, 200_000].map(|s| age(Duration::from_secs(s)));
        assert_eq!(ages, ["5s", "119s", "10m", "2h", "2d"]);
        assert_eq!(
            [9_000, 65_536, 3 << 30].map(bytes),
            ["9000 B", "64 KiB", "3072 MiB"]
        );
        assert_eq!(sanitize("a\x1b[2J\u{202e}b", 20), r"a\u001b[2J\u202eb");
        assert_eq!(sanitize("abcdef", 4), "abc…");
    }
}
