//! The part of a payload that is pushed to devices (docs/push.md).

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use sha2::{Digest as _, Sha256};

use crate::name::TopicName;
use crate::position::Position;

/// The validated member `notification` of a payload.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Notification {
    pub title: String,
    pub body: Option<String>,
    /// The path that a click opens.
    pub url: String,
    /// The path of an image.
    pub icon: Option<String>,
    /// A notification replaces earlier ones with the same topic and tag.
    pub tag: Option<String>,
    /// The time to live, in seconds of the wall clock.
    pub ttl_s: u32,
    /// Compact JSON objects, to be merged into Apple's `aps` and FCM's `android.notification`.
    pub aps: Option<String>,
    pub android: Option<String>,
}

impl Notification {
    /// Creates a notification with the defaults.
    pub fn new(title: &str) -> Self {
        Self {
            title: title.to_owned(),
            body: None,
            url: "/".to_owned(),
            icon: None,
            tag: None,
            ttl_s: 86_400,
            aps: None,
            android: None,
        }
    }

    /// Returns the 32 characters by which providers and devices recognize a repeat or an update.
    pub fn collapse_key(&self, topic: &TopicName, position: Position) -> String {
        // Topics have no spaces, so different inputs give different text.
        let text = match &self.tag {
            Some(tag) => format!("{topic} tag {tag}"),
            None => format!("{topic} at {position}"),
        };
        let hash: [u8; 32] = Sha256::digest(text).into();
        URL_SAFE_NO_PAD.encode(&hash[..24])
    }
}

#[cfg(test)]
mod tests;
