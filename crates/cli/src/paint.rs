//! Colours and progress lines, which are only shown on a terminal. Colours are also disabled by
//! `NO_COLOR` (no-color.org) and by `TERM=dumb`.

use std::io::{IsTerminal as _, Write as _};

/// A text style.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Style {
    Good,
    Bad,
    Warn,
    Faint,
    Strong,
}

/// Applies styles to text, if colours are enabled.
#[derive(Clone, Copy, Debug)]
pub struct Painter {
    on: bool,
}

impl Painter {
    /// Returns the painter for stdout.
    pub fn stdout() -> Self {
        Self::new(std::io::stdout().is_terminal())
    }

    /// Returns the painter for stderr.
    pub fn stderr() -> Self {
        Self::new(std::io::stderr().is_terminal())
    }

    /// Returns a painter that never uses colours.
    #[cfg(test)]
    pub fn plain() -> Self {
        Self { on: false }
    }

    #[expect(
        clippy::disallowed_methods,
        reason = "colour support is configured through the environment"
    )]
    fn new(terminal: bool) -> Self {
        let plain = std::env::var("NO_COLOR").is_ok_and(|value| !value.is_empty());
        let dumb = std::env::var("TERM").is_ok_and(|term| term == "dumb");
        Self {
            on: terminal && !plain && !dumb,
        }
    }

    /// Returns `text` in the given style, or unchanged if colours are disabled.
    pub fn style(self, style: Style, text: &str) -> String {
        let code = match style {
            Style::Good => "32",
            Style::Bad => "31",
            Style::Warn => "33",
            Style::Faint => "2",
            Style::Strong => "1",
        };
        match self.on {
            true => format!("\x1b[{code}m{text}\x1b[0m"),
            false => text.to_owned(),
        }
    }
}

/// Returns the length of the escape sequence at the start of `text`, if [`Painter::style`] could
/// have written it.
pub fn code_length(text: &str) -> Option<usize> {
    let (code, _) = text.strip_prefix("\x1b[")?.split_once('m')?;
    let ours = ["0", "1", "2", "31", "32", "33"].contains(&code);
    ours.then_some(code.len() + "\x1b[m".len())
}

/// A status line on stderr that each update overwrites. Prints nothing without a terminal.
#[derive(Debug)]
pub struct Progress {
    shows: bool,
}

impl Progress {
    /// Creates a status line, which is enabled if stderr is a terminal.
    pub fn start() -> Self {
        Self {
            shows: std::io::stderr().is_terminal(),
        }
    }

    /// Replaces the line with `text`.
    pub fn show(&self, text: &str) {
        self.put(&format!("\r\x1b[K{text}"));
    }

    /// Erases the line.
    pub fn clear(&self) {
        self.put("\r\x1b[K");
    }

    fn put(&self, text: &str) {
        if self.shows {
            let mut out = std::io::stderr().lock();
            // There is nowhere to report a write error.
            drop(out.write_all(text.as_bytes()).and_then(|()| out.flush()));
        }
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        self.clear();
    }
}

/// Wraps text at `width` characters, indenting all lines after the first by `indent` spaces.
pub fn wrap(text: &str, indent: usize, width: usize) -> String {
    let mut out = String::new();
    let mut column = indent;
    for word in text.split_whitespace() {
        let length = word.chars().count();
        if column > indent && column + 1 + length > width {
            out.push('\n');
            out.push_str(&" ".repeat(indent));
            column = indent;
        } else if column > indent {
            out.push(' ');
            column += 1;
        }
        out.push_str(word);
        column += length;
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn colour_is_used_only_on_terminals() {
        assert_eq!(Painter { on: false }.style(Style::Bad, "no"), "no");
        assert_eq!(
            Painter { on: true }.style(Style::Bad, "no"),
            "\x1b[31mno\x1b[0m"
        );
    }

    #[test]
    fn long_sentences_wrap_with_a_hanging_indent() {
        assert_eq!(
            wrap("one two three four", 2, 10),
            "one two\n  three\n  four"
        );
        assert_eq!(wrap("", 2, 10), "");
        assert_eq!(wrap("unbreakable-word", 2, 10), "unbreakable-word");
    }
}
