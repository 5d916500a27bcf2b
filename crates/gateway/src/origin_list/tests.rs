use super::*;

#[test]
fn an_entry_is_a_host_or_an_origin() {
    for (entry, origin, expected) in [
        ("*", "null", true),
        ("app.example", "http://app.example:8000", true),
        ("app.example", "https://app.example.other.example", false),
        ("app.example", "null", false),
        ("*.app.example", "https://eu.app.example", true),
        ("*.app.example", "https://myapp.example", false),
        ("localhost:8000", "http://localhost:8001", false),
        ("[::1]", "http://[::1]:8000", true),
        (" HTTPS://App.example:443/", "https://app.example", true),
        ("https://app.example", "http://app.example", false),
    ] {
        let origins = OriginList::new(&[entry.to_owned()]);
        assert_eq!(origins.contains(origin), expected, "{entry} {origin}");
    }
}
