//! Conversions for quotas. The public and the stored messages have the same fields.

use fanfare_types::quota::{
    BadTenantName, BadTenantPattern, Quota, QuotaLimit, QuotaLimits, TenantName, TenantPattern,
};

use super::Malformed;
use super::wire::{Wire, wire};
#[cfg(feature = "node")]
use crate::pb::stored;
use crate::pb::v1;

impl Wire<String> for TenantPattern {
    fn to_wire(&self) -> String {
        self.as_str().to_owned()
    }

    fn from_wire(raw: String) -> Result<Self, Malformed> {
        raw.parse()
            .map_err(|bad: BadTenantPattern| Malformed::new("", bad.to_string()))
    }
}

impl Wire<String> for TenantName {
    fn to_wire(&self) -> String {
        self.as_str().to_owned()
    }

    fn from_wire(raw: String) -> Result<Self, Malformed> {
        raw.parse()
            .map_err(|bad: BadTenantName| Malformed::new("", bad.to_string()))
    }
}

/// Implements the conversions for the quota messages of one package.
macro_rules! quotas {
    ($pb:ident) => {
        impl Wire<$pb::QuotaLimit> for QuotaLimit {
            fn to_wire(&self) -> $pb::QuotaLimit {
                match *self {
                    Self::Off => $pb::QuotaLimit { max: 0, off: true },
                    Self::Max(max) => $pb::QuotaLimit { max, off: false },
                }
            }

            fn from_wire(raw: $pb::QuotaLimit) -> Result<Self, Malformed> {
                match raw {
                    $pb::QuotaLimit { max, off: false } => Ok(Self::Max(max)),
                    $pb::QuotaLimit { max: 0, off: true } => Ok(Self::Off),
                    $pb::QuotaLimit { .. } => Err(Malformed::new("", "has both `max` and `off`")),
                }
            }
        }

        impl Wire<$pb::QuotaLimits> for QuotaLimits {
            fn to_wire(&self) -> $pb::QuotaLimits {
                $pb::QuotaLimits {
                    bytes: Wire::to_wire(&self.bytes),
                    topics: Wire::to_wire(&self.topics),
                    rate: Wire::to_wire(&self.rate),
                }
            }

            fn from_wire(raw: $pb::QuotaLimits) -> Result<Self, Malformed> {
                let $pb::QuotaLimits {
                    bytes,
                    topics,
                    rate,
                } = raw;
                let mut limits = Self::default();
                limits.bytes = Wire::from_field(bytes, "bytes")?;
                limits.topics = Wire::from_field(topics, "topics")?;
                limits.rate = Wire::from_field(rate, "rate")?;
                Ok(limits)
            }
        }

        /// A missing message sets no limits.
        impl Wire<Option<$pb::QuotaLimits>> for QuotaLimits {
            fn to_wire(&self) -> Option<$pb::QuotaLimits> {
                Some(<Self as Wire<$pb::QuotaLimits>>::to_wire(self))
            }

            fn from_wire(raw: Option<$pb::QuotaLimits>) -> Result<Self, Malformed> {
                <Self as Wire<$pb::QuotaLimits>>::from_wire(raw.unwrap_or_default())
            }
        }

        wire! {
            Quota = $pb::Quota { pattern, limits }
        }
    };
}

quotas!(v1);
#[cfg(feature = "node")]
quotas!(stored);
