//! Version 11: tables that lack messages which are gone, and the fields with which replicas count
//! records and heal rows.

use bytes::Bytes;
use fanfare_rpc::convert::stored::tables::{self, RecordsRequest, RecordsResponse, Tables};

use crate::values;

#[test]
fn the_new_fields_of_checkpoints_and_transfers_keep_their_encoding() {
    let listed = Tables {
        through: Some(16),
        complete_from: Some(40),
        ..Tables::default()
    };
    // Each flag has a value of its own, so that two of them cannot swap their numbers.
    let request = |skips_damage, retained_only, counts_only| RecordsRequest {
        checkpoint: Some(16),
        skips_damage,
        retained_only,
        counts_only,
        ..RecordsRequest::default()
    };
    let requests = [
        ("request_skips_damage", request(true, false, false)),
        ("request_retained_only", request(false, true, false)),
        ("request_counts_only", request(false, false, true)),
    ];
    let response = |counted_bytes, has_damaged_rows, is_blocked| RecordsResponse {
        checkpoint: 16,
        counted_bytes,
        has_damaged_rows,
        is_blocked,
        ..RecordsResponse::default()
    };
    let responses = [
        ("response_counted", response(Some(9_000), false, false)),
        ("response_counted_nothing", response(Some(0), false, false)),
        ("response_damaged_rows", response(None, true, false)),
        ("response_blocked", response(None, false, true)),
    ];
    let now = [("listed", tables::encode(&listed))]
        .into_iter()
        .chain((requests.iter()).map(|(name, one)| (*name, tables::encode(one))))
        .chain((responses.iter()).map(|(name, one)| (*name, tables::encode(one))))
        .map(|(name, bytes)| (name.to_owned(), bytes.to_vec()))
        .collect();
    let old = values("v11", "transfers.txt", &now);
    assert_eq!(old, now);
    let old = |name: &str| Bytes::from(old[name].clone());
    assert_eq!(tables::decode_tables(&old("listed")), Ok(Some(listed)));
    for (name, request) in requests {
        assert_eq!(tables::decode(&old(name)), Ok(request));
    }
    for (name, response) in responses {
        assert_eq!(tables::decode(&old(name)), Ok(response));
    }
}
