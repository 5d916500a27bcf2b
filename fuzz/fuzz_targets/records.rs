//! Fuzzes the decoding of what tables hold, of the block that lists them, and of the messages that
//! copy records between replicas. Whatever is decoded must survive a round trip.
#![no_main]

use bytes::Bytes;
use fanfare_core::position::{Epoch, Offset};
use fanfare_rpc::convert::stored::tables::{self, FiledDecoder, RecordsRequest, RecordsResponse};

fn read_record(key: &[u8], value: &Bytes) {
    drop(tables::decode_name(key));
    if let Ok((name, stream, offset)) = tables::split_message_key(key)
        && let Ok(topic) = tables::decode_name(name)
    {
        let again = tables::message_key(&topic, stream, offset);
        let (name, of, at) = tables::split_message_key(&again).expect("it was just encoded");
        assert_eq!(
            (tables::decode_name(name), of, at),
            (Ok(topic), stream, offset)
        );
    }
    drop(tables::split_value_key(key));
    if let Ok(Some(stored)) = tables::decode_value(Epoch(7), value) {
        assert_eq!(
            tables::decode_value(Epoch(7), &tables::encode_value(&stored)),
            Ok(Some(stored))
        );
    }
    if let Ok(Some(row)) = tables::decode_row(value) {
        assert_eq!(tables::decode_row(&tables::encode_row(&row)), Ok(Some(row)));
    }
    let (stamp, mut decoder) = (tables::decode_stamp(value), FiledDecoder::default());
    if let Ok(filed) = decoder.decode(Offset(1), value) {
        assert_eq!(stamp, Ok(filed.stamp));
        assert_eq!(
            decoder.decode(Offset(1), &tables::encode_filed(&filed)),
            Ok(filed)
        );
    }
}

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    let bytes = Bytes::copy_from_slice(data);
    read_record(data, &bytes);
    if let Ok(Some(listed)) = tables::decode_tables(&bytes) {
        assert_eq!(
            tables::decode_tables(&tables::encode(&listed)),
            Ok(Some(listed))
        );
    }
    if let Ok(request) = tables::decode::<RecordsRequest>(&bytes) {
        assert_eq!(tables::decode(&tables::encode(&request)), Ok(request));
    }
    if let Ok(response) = tables::decode::<RecordsResponse>(&bytes) {
        for (key, value) in response.keys.iter().zip(&response.values) {
            read_record(key, value);
        }
    }
});
