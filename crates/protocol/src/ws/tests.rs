use super::*;

fn text(len: usize) -> Vec<u8> {
    let mut out = Vec::new();
    put_text_header(&mut out, len);
    out.resize(out.len() + len, b'x');
    out
}

#[test]
fn the_header_says_the_length_in_its_shortest_form() {
    assert_eq!(text(2), [0x81, 2, b'x', b'x']);
    assert_eq!(text(125)[..2], [0x81, 125]);
    assert_eq!(text(126)[..4], [0x81, 126, 0, 126]);
    assert_eq!(text(65_535)[..4], [0x81, 126, 0xff, 0xff]);
    assert_eq!(text(65_536)[..10], [0x81, 127, 0, 0, 0, 0, 0, 1, 0, 0]);
}

#[test]
fn a_frame_written_in_place_is_the_same_frame() {
    for len in [0, 1, 125, 126, 65_535, 65_536, 70_000] {
        let mut out = b"before".to_vec();
        put_text_with(&mut out, |out| out.extend_from_slice(&vec![b'x'; len]));
        assert_eq!(out.strip_prefix(b"before"), Some(&*text(len)), "{len}");
    }
}

#[test]
fn a_close_frame_holds_code_and_reason() {
    let mut out = Vec::new();
    put_close_of(&mut out, Code::Draining);
    assert_eq!(out, b"\x88\x0a\x03\xf4draining");
    let mut long = Vec::new();
    put_close(&mut long, 4600, &"é".repeat(100));
    assert_eq!((long[1], long.len()), (124, 126));
    assert!(std::str::from_utf8(&long[4..]).is_ok());
}

#[test]
fn close_codes_and_advice_agree() {
    use fanfare_types::code::{Advice, Outcome};
    for code in Code::ALL {
        let Some(status) = code.ws() else { continue };
        let after = after_close(status);
        let agrees = match code.advice(Outcome::None) {
            Advice::GiveUp => after == AfterClose::GiveUp,
            Advice::Reauthenticate => after == AfterClose::Reauthenticate,
            Advice::RetryLater | Advice::RetrySameKey => after == AfterClose::Reconnect,
            Advice::Reroute => matches!(after, AfterClose::Elsewhere | AfterClose::Reconnect),
        };
        // 1009 is a code of RFC 6455, whose range says the same.
        assert!(agrees, "{code} {status}");
    }
    assert_eq!(after_close(1006), AfterClose::Reconnect);
    assert_eq!(after_close(4_300), AfterClose::Reconnect);
}
