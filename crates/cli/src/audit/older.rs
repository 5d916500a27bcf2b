//! Derives withdrawals from the lines of releases that described them only for people.

use fanfare_client::{Position, TenantName};
use fanfare_server::audit::{DeviceRemoval, Withdrawal};

use super::line::Event;

/// No request deletes more messages.
const MAX_MESSAGES: u64 = 1_000;

/// Returns what can be repeated for a line, and what the operator must do if that is not all.
pub fn withdrawal(event: &Event) -> (Option<Withdrawal>, Option<&'static str>) {
    let (what, touched) = (event.what.clone(), event.touched.as_str());
    let head = touched.rsplit_once("up to ").map(|(_, at)| at.to_owned());
    let mut rest = None;
    let found = match event.act.as_str() {
        "tokens revoked" => tokens(what, event),
        "tokens of a tenant revoked" => what
            .parse::<TenantName>()
            .ok()
            .and_then(|tenant| tokens(tenant.subject(), event)),
        "revocation lifted" => Some(Withdrawal::Lift {
            subject: what,
            revoked_ms: event.time.ms(),
        }),
        "API key revoked" => Some(Withdrawal::Key {
            name: what,
            made_ms: None,
        }),
        "hook deleted" => Some(Withdrawal::Hook {
            name: what,
            made_ms: None,
        }),
        "tenant erased" | "tenant partly erased" => Some(Withdrawal::Tenant { tenant: what }),
        "topic deleted" => Some(Withdrawal::Topic { topic: what, head }),
        "topic trimmed" => head.map(|through| Withdrawal::Trim {
            topic: what,
            through,
        }),
        "push registrations removed" => removal(&what).map(Withdrawal::Devices),
        "messages deleted" => messages(touched).map(|(epoch, offsets, is_all)| {
            let why =
                "it names only the first and the last: run `fanfare message delete --by` again";
            rest = (!is_all).then_some(why);
            Withdrawal::Messages {
                topic: what,
                epoch,
                offsets,
                announce: false,
            }
        }),
        "erased a trace" => {
            return (
                None,
                Some("it does not say which topics were searched: run `fanfare erase` again"),
            );
        }
        _ => return (None, None),
    };
    // A backslash was not escaped, so such a name can stand for two.
    match found.filter(|_| !event.what.contains("\\u")) {
        Some(found) => (Some(found), rest),
        None => (None, Some("it does not say exactly what was withdrawn")),
    }
}

fn tokens(subject: String, event: &Event) -> Option<Withdrawal> {
    let (revoked_ms, mut ends_ms, mut topics) = (event.time.ms(), None, Vec::new());
    let options = event
        .touched
        .strip_prefix("tokens issued until now are no longer valid")?;
    for option in options.split("; ").skip(1) {
        if let Some(list) = option.strip_prefix("topics: ") {
            topics = list.split(' ').map(str::to_owned).collect();
        } else {
            let seconds: u64 = option
                .strip_prefix("duration: ")?
                .strip_suffix(" s")?
                .parse()
                .ok()?;
            ends_ms = Some(revoked_ms.saturating_add(seconds.saturating_mul(1_000)));
        }
    }
    Some(Withdrawal::Tokens {
        subject,
        revoked_ms,
        ends_ms,
        other_ms: None,
        push_topics: Some(topics),
    })
}

/// Returns the epoch, the offsets that are known, and whether those are all.
fn messages(touched: &str) -> Option<(u64, Vec<u64>, bool)> {
    let Some((count, range)) = touched.split_once(" messages from ") else {
        let only: Position = touched.parse().ok()?;
        return Some((only.epoch.0, vec![only.offset.0], true));
    };
    let (count, (first, last)) = (count.parse::<u64>().ok()?, range.split_once(" to ")?);
    let (first, last): (Position, Position) = (first.parse().ok()?, last.parse().ok()?);
    let (epoch, first, last) = (first.epoch.0, first.offset.0, last.offset.0);
    if count <= MAX_MESSAGES && last.checked_sub(first)? == count.checked_sub(1)? {
        return Some((epoch, (first..=last).collect(), true));
    }
    Some((epoch, vec![first, last], count == 2))
}

fn removal(mut filter: &str) -> Option<DeviceRemoval> {
    let mut removal = DeviceRemoval::default();
    if let Some(rest) = filter.strip_prefix("subject '") {
        // No later part has a quote.
        let (subject, rest) = rest.rsplit_once('\'')?;
        (removal.subject, filter) = (Some(subject.to_owned()), rest);
    }
    for part in filter.split(", ").filter(|part| !part.is_empty()) {
        match part.split_once(' ')? {
            ("device", id) => removal.device = Some(id.to_owned()),
            ("topic", pattern) => removal.topics.push(pattern.to_owned()),
            ("before_ms", time) => removal.before_ms = Some(time.parse().ok()?),
            _ => return None,
        }
    }
    (removal != DeviceRemoval::default()).then_some(removal)
}
