use super::*;

#[test]
fn the_paths_of_missing_files_are_shown() {
    for path in [
        "/etc/fanfare/secrets",
        "/run/secrets/pusher_secret",
        "keys/AuthKey_ABC123DEFG.p8",
        "shop-firebase-adminsdk-x1y2z-0123456789.json",
        "C:\\Users\\Anna\\n1.key",
        "/srv/My-Shop/secrets",
        "secrets",
    ] {
        assert_eq!(shown_path(Path::new(path)), path);
    }
}

#[test]
fn secrets_are_hidden_unless_a_file_has_that_name() {
    for secret in [
        "-----BEGIN PRIVATE KEY----- MIGHAgEA/MBMG -----END PRIVATE KEY-----",
        "first/line\nsecond.pem",
        r#"{"private_key":"a/b.pem"}"#,
        "5e5e5e5e5e5e5e5e5e5e5e5e5e5e5e5e",
        "/kq3Zx9v/Lm2Tw8YbN4cRd7HfJ1sGp6U",
        "q3Zx9v+Lm2Tw8YbN4c/d7HfJ1sGp6Uk=",
        "eyJhbGciOiJIUzI1NiJ9.eyJzdWIiOiJhIn0.c2lnbmF0dXJl",
        "pusher-secret",
        "!ChangeThisMercureHubJWTSecretKey!",
    ] {
        assert_eq!(shown_path(Path::new(secret)), HIDDEN, "{secret}");
    }
    let dir = tempfile::Builder::new().prefix("a+b").tempdir().unwrap();
    assert_eq!(Path::new(&shown_path(dir.path())), dir.path());
}
