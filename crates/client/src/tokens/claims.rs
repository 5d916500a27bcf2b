//! Reads the subject and the lifetime of a credential, without verifying it.

use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use fanfare_protocol::secret::Secret;
use serde_json::Value;

/// Trims a credential; an empty one means anonymous. The error never contains the credential.
pub(super) fn clean(secret: &Secret) -> Result<Option<Secret>, &'static str> {
    match secret.expose().trim_start_matches('\u{feff}').trim() {
        "" => Ok(None),
        text if text.bytes().all(|byte| byte.is_ascii_graphic()) => Ok(Some(Secret::new(text))),
        _ => Err("a token or API key is ASCII text without spaces or line breaks"),
    }
}

/// The claims of a JWT. An opaque credential has none.
#[derive(Default)]
pub(super) struct Claims {
    pub(super) subject: Option<String>,
    issued: Option<Duration>,
    expires: Option<Duration>,
}

impl Claims {
    pub(super) fn of(secret: &Secret) -> Self {
        let Some(json) = payload(secret.expose()) else {
            return Self::default();
        };
        let time = |name: &str| Duration::try_from_secs_f64(json[name].as_f64()?).ok();
        let subject = &json["sub"];
        let number = || subject.as_number().map(ToString::to_string);
        Self {
            subject: subject.as_str().map(str::to_owned).or_else(number),
            issued: time("iat"),
            expires: time("exp"),
        }
    }

    /// Returns, for a token that arrives now, the longest time for which it can be valid, and the
    /// time that it probably has left.
    pub(super) fn validity(&self, wall_ms: u64) -> Option<(Duration, Duration)> {
        let expires = self.expires?;
        let by_clock = expires.checked_sub(Duration::from_millis(wall_ms));
        let Some(issued) = self.issued else {
            return by_clock.map(|left| (left, left));
        };
        let lifetime = expires.checked_sub(issued)?;
        // The token may come from a cache, which only this machine's clock can tell. That clock may
        // be wrong, so it must not make every token look almost expired.
        let left = by_clock.map_or(lifetime, |left| left.clamp(lifetime / 10, lifetime));
        Some((lifetime, left))
    }
}

fn payload(token: &str) -> Option<Value> {
    let parts: Vec<&str> = token.split('.').collect();
    let [_, payload, _] = parts[..] else {
        return None;
    };
    let json = URL_SAFE_NO_PAD.decode(payload.trim_end_matches('='));
    serde_json::from_slice(&json.ok()?).ok()
}
