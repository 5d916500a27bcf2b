use super::*;

#[test]
fn a_repeated_authorization_header_is_never_valid() {
    let calls = CallContext {
        request_ids: Arc::new(String::new),
        gate: Arc::new(|_, _| Ok(())),
        purpose: Purpose::Read,
    };
    let credentials = |values: &[&str]| {
        let mut request = Request::new(());
        for value in values {
            let value = value.parse().unwrap();
            request.metadata_mut().append("authorization", value);
        }
        calls.take(request).0.authorization
    };
    assert_eq!(credentials(&[]), None);
    assert_eq!(credentials(&["Bearer a"]).as_deref(), Some("Bearer a"));
    assert_eq!(credentials(&["Basic a", "Bearer b"]).as_deref(), Some(""));
}

#[test]
fn deadlines_are_the_clients_or_five_seconds_and_never_above_thirty() {
    let of = |raw: &str| {
        let mut metadata = MetadataMap::new();
        metadata.insert("grpc-timeout", raw.parse().unwrap());
        deadline(&metadata)
    };
    assert_eq!(deadline(&MetadataMap::new()), Duration::from_secs(5));
    assert_eq!(of("1500m"), Duration::from_millis(1500));
    assert_eq!(of("2S"), Duration::from_secs(2));
    assert_eq!(of("99999999H"), Duration::from_secs(30));
    for bad in ["S", "5", "-5S", "123456789S", "5s"] {
        assert_eq!(of(bad), Duration::from_secs(5), "{bad}");
    }
}
