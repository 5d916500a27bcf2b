use super::super::reply::{Body, Empty};
use super::*;

#[test]
fn both_formats_carry_several_commands_in_a_message() {
    let json = b"{\"id\":1,\"connect\":{\"token\":null},\"new\":1}\r\n{}\n{\"id\":2,\"publish\":{\"channel\":\"a\",\"data\":[ 1]}}\n";
    let protobuf = b"\x04\x08\x01\x22\0\0\x0d\x08\x02\x3a\x09\x0a\x01a\x12\x04[ 1]";
    for (format, message) in [(Format::Json, &json[..]), (Format::Protobuf, protobuf)] {
        let mut message = Bytes::from_static(message);
        let mut next = || format.take_command(&mut message).unwrap();
        assert!(next().connect.is_some());
        assert_eq!(next(), Command::default());
        assert_eq!(next().publish.unwrap().data, "[ 1]");
        assert!(message.is_empty());
    }
}

#[test]
fn a_ping_is_empty_but_an_empty_result_is_encoded() {
    for (format, expected) in [
        (
            Format::Json,
            &b"\x81\x02{}\x81\x15{\"id\":2,\"publish\":{}}"[..],
        ),
        (Format::Protobuf, b"\x82\x01\0\x82\x05\x04\x08\x02\x42\0"),
    ] {
        let mut out = Vec::new();
        format.put_frame(&mut out, &Reply::default());
        format.put_frame(&mut out, &Reply::new(2, Body::Publish(Empty {})));
        assert_eq!(out, expected);
    }
}
