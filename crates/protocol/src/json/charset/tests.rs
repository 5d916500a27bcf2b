use super::*;

fn text<'a>(charset: &str, payload: &'a [u8]) -> Option<&'a str> {
    let content_type = format!("text/plain; format=flowed; charset={charset}");
    utf8(&content_type.parse().unwrap(), payload)
}

#[test]
fn utf8_or_no_charset_is_text() {
    assert_eq!(utf8(&"text/plain".parse().unwrap(), b"hi"), Some("hi"));
    for charset in [
        "utf-8",
        "\"UTF-8\"",
        "utf8",
        "utf_8",
        "us-ascii",
        "iso-8859-1",
    ] {
        assert_eq!(text(charset, "café".as_bytes()), Some("café"), "{charset}");
    }
    assert_eq!(text("iso-8859-1", b"caf\xe9"), None);
    let json = "application/json; charset=utf-16".parse().unwrap();
    assert_eq!(utf8(&json, b"{}"), Some("{}"));
}

#[test]
fn another_charset_is_not_text_even_if_its_bytes_are_valid_utf8() {
    let hello_jp = b"\x1b$B$3$s\x1b(B";
    assert_eq!(text("iso-2022-jp", hello_jp), None);
    assert_eq!(text("utf-16le", b"h\0i\0"), None);
    assert_eq!(text("utf-32", b"h\0\0\0"), None);
    assert_eq!(text("utf-7", b"caf+AOk-"), None);
    let rain = b"\xd3\xea";
    assert_eq!(text("gbk", rain), None);
    let by_chance = b"\xc2\xb7";
    assert_eq!(text("gbk", by_chance), None);
    assert_eq!(text("gbk", b"hi"), Some("hi"));
}
