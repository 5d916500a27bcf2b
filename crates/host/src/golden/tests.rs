use super::*;

#[test]
fn bytes_and_texts_round_trip() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("v1").join("values.txt");
    let values: Values = [
        ("empty", &b""[..]),
        ("bytes", &[0, 1, 255]),
        ("text", b"data: {\"a\\b\": 1}\r\n\n"),
    ]
    .map(|(name, value)| (name.to_owned(), value.to_vec()))
    .into();
    write(&file, &values).unwrap();
    assert_eq!(super::values(&file, &Values::new()), values);
}

#[test]
#[should_panic(expected = "just golden")]
fn a_missing_file_differs_from_an_empty_one() {
    let dir = tempfile::tempdir().unwrap();
    drop(values(&dir.path().join("none.txt"), &Values::new()));
}
