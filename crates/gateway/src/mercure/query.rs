//! The query of a subscriber.

use std::borrow::Cow;

use fanfare_core::gap::Since;
use fanfare_core::receipt::Refusal;

use super::EARLIEST;
use super::form::fields;
use super::selector::{Kind, Selector};
use crate::problem::invalid;

const MAX_SELECTORS: usize = 100;
/// In order of precedence. A polyfill appends the first to the URL that the page gave it.
const POSITIONS: [&str; 4] = [
    "lastEventId",
    "last_event_id",
    "lastEventID",
    "Last-Event-ID",
];

pub(super) struct Query<'a> {
    pub(super) selectors: Vec<Selector>,
    pub(super) last_event_id: Option<Cow<'a, str>>,
}

impl<'a> Query<'a> {
    pub(super) fn parse(query: &'a [u8]) -> Result<Self, Refusal> {
        let (mut selectors, mut positions) = (Vec::new(), POSITIONS.map(|_| None));
        for field in fields(query) {
            if let Some(kind) = kind_of(&field.name)? {
                if selectors.len() == MAX_SELECTORS {
                    let why = format!(
                        "a request can have at most {MAX_SELECTORS} selectors: use a pattern"
                    );
                    return Err(invalid(why));
                }
                selectors.push(Selector::new(kind, &field.text()?)?);
            } else if let Some(rank) = POSITIONS.iter().position(|name| *name == field.name) {
                field.store(&mut positions[rank])?;
            }
        }
        if selectors.is_empty() {
            return Err(invalid(
                "add at least one `topic`, `match` or `match_urlpattern` parameter",
            ));
        }
        Ok(Self {
            selectors,
            last_event_id: positions.into_iter().flatten().next(),
        })
    }
}

fn kind_of(name: &str) -> Result<Option<Kind>, Refusal> {
    match name {
        "topic" => Ok(Some(Kind::Template)),
        "match" | "match_exact" => Ok(Some(Kind::Exact)),
        "match_urlpattern" => Ok(Some(Kind::UrlPattern)),
        _ if name
            .get(..5)
            .is_some_and(|start| start.eq_ignore_ascii_case("match")) =>
        {
            Err(invalid(format!(
                "`{name:.40}` is not supported: use `match`, `match_exact` or `match_urlpattern`"
            )))
        }
        _ => Ok(None),
    }
}

/// Returns the start that an id names, unless only a search could find it.
pub(super) fn start_of(id: &str) -> Option<Since> {
    if id == EARLIEST {
        return Some(Since::Earliest);
    }
    let since: Since = id.strip_prefix('#')?.parse().ok()?;
    since.position().map(Since::After)
}
