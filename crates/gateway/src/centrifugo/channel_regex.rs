//! The expressions that limit the channels which clients may name in a namespace.

use regex_automata::nfa::thompson::pikevm::PikeVM;
use regex_automata::nfa::thompson::{NFA, WhichCaptures};
use regex_automata::util::syntax;

/// The limits on an expression. Matching takes at most its compiled size times the name's length.
const MAX_TEXT_BYTES: usize = 4 << 10;
const MAX_COMPILED_BYTES: usize = 128 << 10;

pub(super) struct ChannelRegex {
    /// Empty for the channels without a namespace.
    namespace: String,
    separator: char,
    regex: PikeVM,
}

impl ChannelRegex {
    /// Compiles an entry that consists of a namespace, the separator and an expression.
    pub(super) fn new(entry: &str, separator: char) -> Result<Self, String> {
        let parts = entry.split_once(separator);
        let Some((namespace, regex)) = parts.filter(|(name, _)| is_namespace(name)) else {
            return Err(format!(
                "`{entry:.100}` must begin with a namespace and `centrifugo.separator`, as in \
                 `chat{separator}^[0-9]+$`, or with only the separator for channels without one"
            ));
        };
        let invalid = |why| format!("`{regex:.100}` is not a usable regular expression: {why}");
        Ok(Self {
            namespace: namespace.to_owned(),
            separator,
            regex: compile(regex).map_err(invalid)?,
        })
    }

    /// Returns false if the channel is in the namespace, and the rest of its name has no match.
    pub(super) fn allows(&self, channel: &str) -> bool {
        // As in Centrifugo, a channel without a namespace is matched with its `$`.
        let name = channel.strip_prefix('$').unwrap_or(channel);
        let (namespace, rest) = name.split_once(self.separator).unwrap_or(("", channel));
        namespace != self.namespace || self.regex.is_match(&mut self.regex.create_cache(), rest)
    }
}

pub(super) fn is_namespace(name: &str) -> bool {
    name.chars()
        .all(|letter| letter.is_ascii_alphanumeric() || "-_.".contains(letter))
}

fn compile(regex: &str) -> Result<PikeVM, String> {
    if regex.len() > MAX_TEXT_BYTES {
        return Err(format!("it has more than {MAX_TEXT_BYTES} bytes"));
    }
    // With Unicode, `\d` and `\w` would match more than they do in Centrifugo.
    let options = syntax::Config::new()
        .unicode(false)
        .utf8(false)
        .nest_limit(32);
    let parsed = syntax::parse_with(regex, &options).map_err(|error| {
        // The lines before the last one repeat the expression.
        let text = error.to_string();
        let last = text.lines().next_back().unwrap_or_default();
        last.trim_start_matches("error: ").to_owned()
    })?;
    let config = NFA::config()
        .utf8(false)
        .which_captures(WhichCaptures::None)
        .nfa_size_limit(Some(MAX_COMPILED_BYTES));
    let nfa = NFA::compiler()
        .configure(config)
        .build_from_hir(&parsed)
        .map_err(|error| error.to_string())?;
    PikeVM::new_from_nfa(nfa).map_err(|error| error.to_string())
}
