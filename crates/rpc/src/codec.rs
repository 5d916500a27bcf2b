//! The codec for `Subscribe` responses. Items are encoded once for all sessions, and only the
//! framing and the cursor are encoded per session.

use std::marker::PhantomData;
use std::sync::Arc;

use bytes::{BufMut, Bytes};
use prost::Message;
use prost::encoding::{WireType, encode_key, encode_varint, encoded_len_varint};
use tonic::Status;
use tonic::codec::{BufferSettings, Codec, EncodeBuf, Encoder};
use tonic_prost::{ProstCodec, ProstDecoder};

use crate::pb::v1 as pb;

/// Field number of `SubscribeResponse.items`.
const ITEMS: u32 = 2;
/// Field number of `Items.cursor`.
const CURSOR: u32 = 2;

/// A response of `Subscribe`.
#[derive(Clone, Debug)]
pub(crate) enum EncodedResponse {
    /// An infrequent response, which is encoded when it is sent.
    Plain(pb::SubscribeResponse),
    /// `SubscribeResponse.items`: the encoded entries of `Items.items`, and the cursor after them.
    Items {
        encoded: Bytes,
        cursor: Option<Arc<str>>,
    },
}

impl EncodedResponse {
    fn put(&self, out: &mut impl BufMut) {
        match self {
            Self::Plain(response) => response.encode_raw(out),
            Self::Items { encoded, cursor } => {
                let cursor = cursor.as_deref().unwrap_or("");
                let tail = match cursor.len() {
                    0 => 0,
                    n => 1 + encoded_len_varint(n as u64) + n,
                };
                encode_key(ITEMS, WireType::LengthDelimited, out);
                encode_varint((encoded.len() + tail) as u64, out);
                out.put_slice(encoded);
                if tail > 0 {
                    encode_key(CURSOR, WireType::LengthDelimited, out);
                    encode_varint(cursor.len() as u64, out);
                    out.put_slice(cursor.as_bytes());
                }
            }
        }
    }
}

/// Encodes a [`EncodedResponse`] and decodes an ordinary protobuf message.
pub(crate) struct EncodedCodec<T, U>(PhantomData<(T, U)>);

impl<T, U> Default for EncodedCodec<T, U> {
    fn default() -> Self {
        Self(PhantomData)
    }
}

impl<U: Message + Default + Send + 'static> Codec for EncodedCodec<EncodedResponse, U> {
    type Encode = EncodedResponse;
    type Decode = U;
    type Encoder = ResponseEncoder;
    type Decoder = ProstDecoder<U>;

    fn encoder(&mut self) -> ResponseEncoder {
        ResponseEncoder
    }

    fn decoder(&mut self) -> ProstDecoder<U> {
        ProstCodec::<U, U>::raw_decoder(BufferSettings::default())
    }
}

/// Encodes a [`EncodedResponse`].
pub(crate) struct ResponseEncoder;

impl Encoder for ResponseEncoder {
    type Item = EncodedResponse;
    type Error = Status;

    fn encode(&mut self, item: EncodedResponse, out: &mut EncodeBuf<'_>) -> Result<(), Status> {
        item.put(out);
        Ok(())
    }

    /// Starts with a small buffer that grows on demand, because every idle session holds one.
    fn buffer_settings(&self) -> BufferSettings {
        BufferSettings::new(512, 32 << 10)
    }
}

#[cfg(test)]
mod tests;
