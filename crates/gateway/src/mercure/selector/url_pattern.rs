//! Matches WHATWG URL patterns. `urlpattern` parses them, but its regular expressions are compiled
//! here, where their cost is limited.

use std::cell::OnceCell;

use fanfare_core::receipt::Refusal;
use regex_automata::nfa::thompson::pikevm::PikeVM;
use url::{Url, quirks};
use urlpattern::matcher::{InnerMatcher, Matcher};
use urlpattern::regexp::RegExp;
use urlpattern::{RegexSyntax, UrlPattern, UrlPatternInit, UrlPatternOptions};

use super::automaton::{Automata, Budget, nfa, unsupported};
use super::text::TextMatcher;
use crate::problem::invalid;

/// A character that no selector contains.
const MASK: &str = "\x01";

type Component = fn(&Url) -> &str;

pub(super) struct UrlMatcher {
    pub(super) path: TextMatcher,
    /// The other components, except for those that match everything.
    others: Box<[(Component, TextMatcher)]>,
}

impl UrlMatcher {
    pub(super) fn compile(
        text: &str,
        base: &Url,
        automata: &Automata,
        budget: &mut Budget,
    ) -> Result<Self, Refusal> {
        let pattern = parse(text, base)
            .map_err(|why| invalid(format!("is not a valid URL pattern: {why}")))?;
        let components: [(Component, _); _] = [
            (quirks::hostname, pattern.hostname),
            (Url::scheme, pattern.protocol),
            (quirks::port, pattern.port),
            (quirks::username, pattern.username),
            (quirks::password, pattern.password),
            (|url| url.query().unwrap_or(""), pattern.search),
            (|url| url.fragment().unwrap_or(""), pattern.hash),
        ];
        let mut others = Vec::new();
        for (component, parsed) in components {
            if parsed.pattern_string != "*" {
                others.push((component, convert(parsed.matcher, automata, budget)?));
            }
        }
        Ok(Self {
            path: convert(pattern.pathname.matcher, automata, budget)?,
            others: others.into(),
        })
    }

    pub(super) fn matches(&self, url: &Url) -> bool {
        let mut others = self.others.iter();
        others.all(|(component, matcher)| matcher.matches(component(url)))
            && self.path.matches(url.path())
    }
}

fn parse(text: &str, base: &Url) -> Result<UrlPattern<Deferred>, urlpattern::Error> {
    let masked = mask_brackets(text);
    let mut init =
        UrlPatternInit::parse_constructor_string::<Deferred>(&masked, Some(base.clone()))?;
    let components = [
        &mut init.protocol,
        &mut init.username,
        &mut init.password,
        &mut init.hostname,
        &mut init.port,
        &mut init.pathname,
        &mut init.search,
        &mut init.hash,
    ];
    for component in components.into_iter().flatten() {
        *component = component.replace(MASK, "]");
    }
    // The base's directory would otherwise precede a path such as that of a URN.
    init.base_url.take_if(|_| init.protocol.is_some());
    UrlPattern::parse(init, UrlPatternOptions::default())
}

/// Hides each `]` except that of an IPv6 address. When `urlpattern` splits a pattern into its
/// components, an unmatched one in the host makes a counter underflow.
fn mask_brackets(text: &str) -> String {
    let mut masked = text.replace(']', MASK);
    if let Some((_, host)) = text.split_once("://[") {
        let rest =
            host.trim_start_matches(|c: char| c.is_ascii_alphanumeric() || r":\.*".contains(c));
        if rest.starts_with(']') {
            let at = text.len() - rest.len();
            masked.replace_range(at..=at, "]");
        }
    }
    masked
}

fn convert(
    matcher: Matcher<Deferred>,
    automata: &Automata,
    budget: &mut Budget,
) -> Result<TextMatcher, Refusal> {
    let mut prefix = matcher.prefix;
    let regex = match matcher.inner {
        InnerMatcher::Literal { literal } => {
            prefix += &literal;
            None
        }
        InnerMatcher::SingleCapture {
            filter,
            allow_empty,
        } => {
            let class = filter.map_or(".".to_owned(), |delimiter| format!("[^{delimiter}]"));
            Some(class + if allow_empty { "*$" } else { "+$" })
        }
        InnerMatcher::RegExp { regexp } => Some(regexp.map_err(|_| unsupported())?.regex),
    };
    Ok(TextMatcher {
        prefix: prefix.into(),
        middle: regex
            .map(|regex| automata.compile(&regex, budget))
            .transpose()?,
        suffix: matcher.suffix.into(),
    })
}

/// A regular expression that is compiled only if the parser itself needs it, which it does to
/// compare the protocol with a few scheme names.
struct Deferred {
    regex: String,
    compiled: OnceCell<Option<PikeVM>>,
}

impl RegExp for Deferred {
    fn syntax() -> RegexSyntax {
        RegexSyntax::Rust
    }

    fn parse(regex: &str, _flags: &str, _force_eval: bool) -> Result<Self, ()> {
        // JavaScript has no inline flags `u` and `x`. They could turn on Unicode classes, which are
        // built before any size limit applies.
        let sets_unicode = |group: &str| {
            group
                .chars()
                .take_while(char::is_ascii_alphabetic)
                .any(|flag| "ux".contains(flag))
        };
        if regex.split("(?").skip(1).any(sets_unicode) {
            return Err(());
        }
        Ok(Self {
            regex: regex.replace(MASK, "]"),
            compiled: OnceCell::new(),
        })
    }

    fn matches<'a>(&self, text: &'a str) -> Option<Vec<Option<&'a str>>> {
        let compile = || PikeVM::new_from_nfa(nfa(&self.regex).ok()?).ok();
        let engine = self.compiled.get_or_init(compile).as_ref()?;
        engine
            .is_match(&mut engine.create_cache(), text)
            .then(Vec::new)
    }

    fn pattern_string(&self) -> &str {
        &self.regex
    }
}
