use super::*;

#[test]
fn a_retained_message_releases_its_receive_buffer() {
    let buffer = Bytes::from(vec![7; 1 << 20]);
    let raw = pb::Message {
        payload: buffer.slice(10..20),
        meta: Some((&Meta::default()).into()),
        ..pb::Message::default()
    };
    let kept = messages(vec![raw], &mut MetaCache::default()).unwrap();
    assert_eq!(kept[0].content.payload.len(), 10);
    assert!(buffer.is_unique());
}
