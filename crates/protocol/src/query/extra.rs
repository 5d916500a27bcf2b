//! Recognizes the parameters that third parties add to URLs, such as `EventSource` polyfills, cache
//! busters and trackers. These are ignored, so that any other unknown parameter can be refused as a
//! mistake.

/// The parameter that polyfills use because they cannot send the `Last-Event-ID` header.
const LAST_EVENT_ID: &str = "lasteventid";

/// The parameters of trackers and service workers, in lower case.
const NAMES: &[&str] = &[
    "gad_source",
    "gad_campaignid",
    "igsh",
    "igshid",
    "li_fat_id",
    "mc_cid",
    "mc_eid",
    "mkt_tok",
    "ngsw-bypass",
    "srsltid",
];
/// The prefixes of private parameters, campaigns, and the settings of a polyfill.
const PREFIXES: &[&str] = &["_", "utm_", "evs_"];
/// The suffixes of click ids.
const SUFFIXES: &[&str] = &["clid", "clkid", "braid"];
/// These are cache busters only if their value is a number. Any other value may be a mistake.
const NUMBERED: &[&str] = &[
    "cb",
    "nonce",
    "r",
    "rand",
    "random",
    "rnd",
    "t",
    "timestamp",
    "ts",
    "v",
];

/// Returns true if a third party has added this parameter. `value` is not decoded.
pub(super) fn is_extra(name: &str, value: &str) -> bool {
    if is_last_event_id(name) {
        return false;
    }
    let name = name.to_ascii_lowercase();
    let number = |text: &str| {
        let digits = text.bytes().filter(u8::is_ascii_digit).count();
        digits > 0 && text.bytes().all(|b| b.is_ascii_digit() || b == b'.')
    };
    NAMES.contains(&&*name)
        || PREFIXES.iter().any(|begin| name.starts_with(begin))
        || SUFFIXES.iter().any(|end| name.ends_with(end))
        || name.contains("cache")
        || (NUMBERED.contains(&&*name) && number(value))
        // A bare timestamp is a cache buster too.
        || (value.is_empty() && number(&name))
}

/// Returns the value of one of our own parameters that begin with `_`. Older nodes ignore them, so
/// a malformed one is ignored too.
pub(super) fn optional(query: &str, name: &str) -> Option<String> {
    let mut pairs = query.split('&');
    let value = pairs.find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='))?;
    super::decode(value).map(Into::into)
}

/// Returns true for any spelling of `lastEventId`.
pub(super) fn is_last_event_id(name: &str) -> bool {
    let name = name.strip_prefix("evs_").unwrap_or(name);
    let letters = name.bytes().filter(|byte| !b"-_".contains(byte));
    letters
        .map(|byte| byte.to_ascii_lowercase())
        .eq(LAST_EVENT_ID.bytes())
}

#[cfg(test)]
mod tests;
