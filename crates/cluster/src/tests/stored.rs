//! The production codecs, for use by test nodes.

use bytes::Bytes;
use fanfare_consensus::{Codec, Malformed};
use fanfare_core::view::{Command, View};
use fanfare_rpc::convert::stored;

/// Encodes commands and views as real nodes do.
pub(crate) struct Stored;

impl Codec<Command> for Stored {
    fn encode(&self, command: &Command) -> Bytes {
        stored::encode_view_command(command)
    }

    fn decode(&self, bytes: &Bytes) -> Result<Command, Malformed> {
        stored::decode_view_command(bytes).map_err(|bad| Malformed {
            what: bad.to_string(),
        })
    }
}

impl Codec<View> for Stored {
    fn encode(&self, view: &View) -> Bytes {
        stored::encode_view(view)
    }

    fn decode(&self, bytes: &Bytes) -> Result<View, Malformed> {
        stored::decode_view(bytes).map_err(|bad| Malformed {
            what: bad.to_string(),
        })
    }
}
