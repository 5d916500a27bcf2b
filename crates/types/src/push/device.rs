//! The devices that receive push notifications (docs/push.md).

mod filter;

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use sha2::{Digest as _, Sha256};

use crate::name::{TopicName, TopicPattern};
pub use filter::DeviceFilter;

/// Identifies a device by a hash of its address, so all shards agree on it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct DeviceId(pub [u8; 16]);

impl DeviceId {
    /// The ID that sorts first.
    pub const MIN: Self = Self([0; 16]);
}

impl fmt::Display for DeviceId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", u128::from_be_bytes(self.0))
    }
}

impl FromStr for DeviceId {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let is_valid = text.len() == 32 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
        let number = u128::from_str_radix(text, 16).ok().filter(|_| is_valid);
        number.map(|number| Self(number.to_be_bytes())).ok_or(
            "the ID of a device has 32 hexadecimal digits, as `fanfare push devices` shows it",
        )
    }
}

impl fmt::Debug for DeviceId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// A kind of push service.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Provider {
    Web,
    Fcm,
    Apns,
}

impl Provider {
    /// Returns the name in JSON and in metrics.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Web => "web",
            Self::Fcm => "fcm",
            Self::Apns => "apns",
        }
    }
}

/// A browser's push subscription (RFC 8291).
#[derive(Clone, PartialEq, Eq)]
pub struct WebAddress {
    pub endpoint: String,
    pub p256dh: [u8; 65],
    pub auth: [u8; 16],
    /// The origin of the page, against which the paths of a notification are resolved.
    pub origin: String,
}

impl fmt::Debug for WebAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("WebAddress(..)")
    }
}

/// Where a provider reaches a device. It is a secret, so `Debug` omits it.
#[derive(Clone, PartialEq, Eq)]
pub enum PushAddress {
    Web(WebAddress),
    FcmToken(String),
    /// A Firebase installation ID.
    FcmInstallation(String),
    Apns(String),
}

impl fmt::Debug for PushAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}({})", self.provider(), self.id())
    }
}

impl PushAddress {
    /// Returns the first half of the SHA-256 of the kind and the endpoint or token. This is part of
    /// the stored format. With a weaker hash, a client could replace the device of another.
    pub fn id(&self) -> DeviceId {
        let (kind, [text, ..]) = self.parts();
        let hash = Sha256::new().chain_update([kind]);
        let hash = match self.provider() {
            Provider::Apns => hash.chain_update(text.to_ascii_lowercase()),
            Provider::Web | Provider::Fcm => hash.chain_update(text),
        };
        let hash: [u8; 32] = hash.finalize().into();
        DeviceId(std::array::from_fn(|at| hash[at]))
    }

    /// Returns the provider that delivers to this address.
    pub fn provider(&self) -> Provider {
        match self {
            Self::Web(_) => Provider::Web,
            Self::FcmToken(_) | Self::FcmInstallation(_) => Provider::Fcm,
            Self::Apns(_) => Provider::Apns,
        }
    }

    /// Returns the member of a registration that has the address, if its provider never revives an
    /// address that is gone. An APNs token or an installation ID can become valid again.
    pub fn single_use_field(&self) -> Option<&'static str> {
        match self {
            Self::Web(_) => Some("web.endpoint"),
            Self::FcmToken(_) => Some("fcm.token"),
            Self::FcmInstallation(_) | Self::Apns(_) => None,
        }
    }

    /// Checks lengths and characters, but not the host of an endpoint or the validity of a key.
    pub fn check(&self) -> Result<(), &'static str> {
        let fits = |text: &str, max_len| {
            (1..=max_len).contains(&text.len()) && text.bytes().all(|b| b.is_ascii_graphic())
        };
        let is_hex = |text: &str| text.bytes().all(|byte| byte.is_ascii_hexdigit());
        match self {
            Self::Web(web) if !fits(&web.endpoint, 2_048) => {
                Err("an endpoint must have 1 to 2048 printable ASCII characters")
            }
            Self::Web(web) if !fits(&web.origin, 300) => {
                Err("an origin must have 1 to 300 printable ASCII characters")
            }
            Self::FcmToken(text) | Self::FcmInstallation(text) if !fits(text, 4_096) => {
                Err("an FCM `token` or `fid` must have 1 to 4096 printable ASCII characters")
            }
            Self::Apns(token) if !fits(token, 200) || !is_hex(token) => {
                Err("an APNs `token` must have 1 to 200 hexadecimal digits")
            }
            Self::Web(_) | Self::FcmToken(_) | Self::FcmInstallation(_) | Self::Apns(_) => Ok(()),
        }
    }

    /// Returns the number of the variant and its fields. Stored hashes depend on both.
    pub fn parts(&self) -> (u8, [&[u8]; 4]) {
        match self {
            Self::Web(web) => {
                let (endpoint, origin) = (web.endpoint.as_bytes(), web.origin.as_bytes());
                (1, [endpoint, origin, &web.p256dh, &web.auth])
            }
            Self::FcmToken(text) => (2, [text.as_bytes(), &[], &[], &[]]),
            Self::FcmInstallation(text) => (3, [text.as_bytes(), &[], &[], &[]]),
            Self::Apns(text) => (4, [text.as_bytes(), &[], &[], &[]]),
        }
    }

    /// Reverses [`Self::parts`].
    pub fn from_parts(kind: u8, [text, origin, p256dh, auth]: [&[u8]; 4]) -> Option<Self> {
        let text = str::from_utf8(text).ok()?.to_owned();
        match kind {
            1 => Some(Self::Web(WebAddress {
                endpoint: text,
                p256dh: p256dh.try_into().ok()?,
                auth: auth.try_into().ok()?,
                origin: str::from_utf8(origin).ok()?.to_owned(),
            })),
            2 => Some(Self::FcmToken(text)),
            3 => Some(Self::FcmInstallation(text)),
            4 => Some(Self::Apns(text)),
            _ => None,
        }
    }
}

/// The registration of a device.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Device {
    /// The owner, which is empty on an open node.
    pub subject: Arc<str>,
    pub address: PushAddress,
    /// The topics that it follows. A shard gets only its own.
    pub topics: Vec<TopicName>,
    /// The leader's wall clock when it last stored a registration, or 0 below feature level 11.
    pub registered_ms: u64,
}

impl Device {
    /// Maximum number of topics in a registration.
    pub const MAX_TOPICS: usize = 100;

    /// Returns the approximate bytes of memory that a replica needs for the device.
    pub fn cost(&self) -> u64 {
        let address: usize = self.address.parts().1.iter().map(|part| part.len()).sum();
        let topics = self.topics.iter().map(|name| 72 + 2 * name.as_str().len());
        (160 + self.subject.len() + address + topics.sum::<usize>()) as u64
    }
}

/// A change to the devices of a shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DeviceChange {
    /// Replaces everything known about the address. Without topics, it removes the device.
    Set(Device),
    Remove(DeviceId),
    /// Removes the matching topics from a subject's devices, or all topics without patterns.
    Revoke {
        subject: Arc<str>,
        patterns: Vec<TopicPattern>,
    },
    /// Removes a device that its provider no longer knows, and remembers a single-use address. This
    /// and the next change require feature level 11.
    Gone(DeviceId),
    /// Removes the selected topics from the devices in a range of IDs, which limits the work.
    Prune {
        filter: DeviceFilter,
        after: Option<DeviceId>,
        through: Option<DeviceId>,
    },
    /// Silences all devices, unless the shard has already applied the `Repair` of these `seconds`. This
    /// and the next change require feature level 12.
    Silence {
        seconds: u64,
    },
    /// Ends the silence of all devices.
    Release,
}
