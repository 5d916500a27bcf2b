//! Fuzzes the decoding of stored data: entries, snapshot blocks, views and view commands.
#![no_main]

use bytes::Bytes;
use fanfare_rpc::convert::stored;

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    let bytes = Bytes::copy_from_slice(data);
    drop(stored::decode_entry(&bytes));
    drop(stored::decode_block(&bytes));
    drop(stored::decode_view_command(&bytes));
    drop(stored::decode_view(&bytes));
});
