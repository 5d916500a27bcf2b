//! Conversions for the API keys and revoked subjects in the view and its commands.

use std::sync::Arc;

use fanfare_core::credential::{ApiKey, Credentials, KeyDigest, Revoked};
use fanfare_core::grant::Grants;

use crate::convert::Malformed;
use crate::convert::wire::{Unindexed, Wire, wire};
use crate::pb::stored as pb;

wire! {
    (KeyDigest, ApiKey) as (digest, ApiKey { name, grants, made_ms, expires_ms, made_by })
        = pb::ApiKey { digest, name, grants, made_ms, expires_ms, made_by }
    (Arc<str>, Revoked) as (subject, Revoked { at_ms, until_ms, ends_ms, other_ms })
        = pb::Revoked { subject, at_ms, until_ms, ends_ms, other_ms }
}

impl Wire<Option<pb::Credentials>> for Arc<Credentials> {
    /// Omits empty credentials, so that the encoding of a view without any stays the same.
    fn to_wire(&self) -> Option<pb::Credentials> {
        let Credentials {
            version,
            keys,
            revoked,
        } = &**self;
        (**self != Credentials::default()).then(|| pb::Credentials {
            version: *version,
            keys: keys.to_wire(),
            revoked: revoked.sorted().iter().map(Wire::to_wire).collect(),
        })
    }

    fn from_wire(raw: Option<pb::Credentials>) -> Result<Self, Malformed> {
        let pb::Credentials {
            version,
            keys,
            revoked,
        } = raw.unwrap_or_default();
        Ok(Self::new(Credentials {
            version,
            keys: Vec::from_wire(Unindexed(keys))?.into_iter().collect(),
            revoked: Vec::from_wire(revoked)?.into_iter().collect(),
        }))
    }

    /// Error paths start at the key, without the name of this field.
    fn from_field(raw: Option<pb::Credentials>, _: &str) -> Result<Self, Malformed> {
        Self::from_wire(raw)
    }
}

impl Wire<Option<pb::Grants>> for Arc<Grants> {
    fn to_wire(&self) -> Option<pb::Grants> {
        let Grants {
            subscribe,
            publish,
            history,
            presence,
            delete,
            author,
            member_data: _,
            admin,
            open: _,
            own: _,
        } = &**self;
        Some(pb::Grants {
            subscribe: subscribe.to_wire(),
            publish: publish.to_wire(),
            history: history.to_wire(),
            presence: presence.to_wire(),
            delete: delete.to_wire(),
            author: author.to_wire(),
            admin: *admin,
        })
    }

    fn from_wire(raw: Option<pb::Grants>) -> Result<Self, Malformed> {
        let pb::Grants {
            subscribe,
            publish,
            history,
            presence,
            delete,
            author,
            admin,
        } = raw.unwrap_or_default();
        Ok(Self::new(Grants {
            subscribe: Wire::from_wire(Unindexed(subscribe))?,
            publish: Wire::from_wire(Unindexed(publish))?,
            history: Wire::from_wire(Unindexed(history))?,
            presence: Wire::from_wire(Unindexed(presence))?,
            delete: Wire::from_wire(Unindexed(delete))?,
            author: Wire::from_wire(Unindexed(author))?,
            admin,
            ..Grants::default()
        }))
    }

    /// Errors in any of a key's patterns use the same path.
    fn from_field(raw: Option<pb::Grants>, _: &str) -> Result<Self, Malformed> {
        Self::from_wire(raw).map_err(|bad| bad.within("key.grants"))
    }
}

impl Wire<String> for Arc<str> {
    fn to_wire(&self) -> String {
        (**self).to_owned()
    }

    fn from_wire(raw: String) -> Result<Self, Malformed> {
        Ok(raw.into())
    }
}
