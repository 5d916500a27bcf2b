use fanfare_core::gap::{Gap, GapReason, TrimmedBy};
use fanfare_core::position::Position;

use super::*;
use crate::items::encode_gap;

#[test]
fn pre_encoded_items_match_the_protobuf_encoding() {
    let gap = Gap {
        reason: GapReason::Trimmed(Some(TrimmedBy::Age)),
        from: Position::new(7, 42),
        to: Position::new(7, 100),
        missed: Some(58),
    };
    let encoded = encode_gap(&"news".parse().unwrap(), &gap);
    for cursor in [None, Some(Arc::from("AQHOpqnAjq0BJAdk_dlU1A"))] {
        let ready = EncodedResponse::Items {
            encoded: encoded.clone(),
            cursor: cursor.clone(),
        };
        let mut wire = Vec::new();
        ready.put(&mut wire);
        let read = pb::SubscribeResponse::decode(wire.as_slice()).unwrap();
        assert_eq!(read.encode_to_vec(), wire);
        let Some(pb::subscribe_response::Event::Items(items)) = read.event else {
            panic!("not items");
        };
        assert_eq!(items.items.len(), 1);
        assert_eq!(items.cursor, cursor.as_deref().unwrap_or(""));
    }
}
