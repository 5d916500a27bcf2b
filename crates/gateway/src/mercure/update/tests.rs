use super::*;

#[test]
fn the_stored_format_does_not_change() {
    let form = b"data=a%0A%0Ab&retry=5&type=t&id=i&private&topic=x+y&topic=z&other=%FF";
    let update = Update::from_form(form, Version::V1).unwrap();
    let mut content = update.encode(100).unwrap();
    assert_eq!(
        content.payload,
        "topic: x y\ntopic: z\nprivate: on\nid: i\ntype: t\nretry: 5\n\na\n\nb"
    );
    assert_eq!(Update::decode(&content), Some(update));
    content.payload = "topic: x\nid: a\revent: $gap\n\n".into();
    assert_eq!(Update::decode(&content), None);
}

#[test]
fn version_1_is_stricter_about_identifiers() {
    for (form, accepted) in [
        ("topic=a&id=&type=&retry=&data=%EF%BF%BD", [true, true]),
        ("topic=a%E2%80%8Db", [true, false]),
        ("topic=*", [true, false]),
        ("topic=a%0Aid:+1", [false, false]),
        ("topic=a&id=+%231-1", [false, false]),
        ("topic=a&data=%E9", [false, false]),
        ("topic=", [false, false]),
    ] {
        let accepts = |version| Update::from_form(form.as_bytes(), version).is_ok();
        assert_eq!([Version::V0, Version::V1].map(accepts), accepted, "{form}");
    }
}
