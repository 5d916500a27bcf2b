//! Tests of settings as people type and paste them.

use std::path::Path;

use super::*;

fn with_variable(name: &str, value: &str) -> Config {
    let mut all = layers(GOOD);
    all.environment([(name.to_owned(), value.to_owned())]);
    all.resolve().unwrap()
}

#[test]
fn an_issuer_and_an_audience_may_be_lists() {
    let auth = layers("[auth]\nissuer = \"a\"\naudience = [\"web\", \"ios\"]").auth();
    let auth = auth.unwrap();
    assert_eq!(auth.issuer.0, ["a"]);
    assert_eq!(auth.audience.0, ["web", "ios"]);
    let issuers = |value| with_variable("FANFARE_AUTH__ISSUER", value).auth.issuer.0;
    assert_eq!(issuers("a, b\n"), ["a", "b"]);
    assert_eq!(issuers("CN=login,O=shop"), ["CN=login,O=shop"]);
    assert!(issuers("").is_empty());
}

#[test]
fn the_newline_after_an_operators_token_is_dropped() {
    let config = with_variable("FANFARE_OPS__TOKEN", "0123456789abcdef\r\n");
    assert_eq!(config.ops.token.0, "0123456789abcdef");
}

#[test]
fn a_mistake_in_the_file_is_reported_with_its_fix() {
    for (line, fix) in [
        ("max_sessions\u{a0}= 7", "a no-break space (U+00A0)"),
        ("base_path = \u{201c}/push\u{201d}", "a typographic quote"),
        ("max_sessions = \"20000\"", "0 or more: remove the quotes"),
        ("cleartext = \"true\"", "remove the quotes"),
        ("allowed_hosts = \"a.example\"", "a list in brackets"),
        ("max_topics = 0", "from 1 to 1000"),
    ] {
        let found = problems(layers(&format!("[edge]\n{line}")));
        assert!(
            found.iter().any(|(_, what)| what.contains(fix)),
            "{found:?}"
        );
    }
}

#[test]
fn a_secret_in_place_of_its_file_is_hidden_in_every_setting_that_names_one() {
    let secret = "0123456789abcdef0123456789abcdef";
    let mut keys = crate::config::layers::all_keys();
    keys.retain(|key| file_names::names_file(key));
    assert!(keys.iter().any(|key| key == "push.fcm.account_file"));
    let lines = keys.iter().map(|key| format!("{key} = \"{secret}\"\n"));
    let app = format!("[[pusher.apps]]\nsecret_file = \"{secret}\"");
    let mut all = layers(&format!("{}{app}", String::from_iter(lines)));
    all.locate_files(Path::new("/etc/fanfare"), |_| false);
    let mut settings = all.settings();
    settings.retain(|one| one.value.to_string().contains(secret));
    assert_eq!(settings.len(), keys.len() + 1);
    assert!(settings.iter().all(|one| one.secret), "{settings:?}");
    let unread = crate::keys::read(&all.auth().unwrap(), &fanfare_host::RealDisk);
    let why = unread.map(drop).unwrap_err().to_string();
    assert!(
        why.contains("the path of a file") && !why.contains(secret),
        "{why}"
    );
}

#[test]
fn key_files_are_found_next_to_the_configuration_unless_the_working_directory_has_them() {
    let text = "[auth]\nsecret_file = \"secrets\"\njwks_file = \"here.json\"\npublic_key_file = \"/keys/a.pem\"";
    let mut all = layers(text);
    all.locate_files(Path::new("/etc/fanfare"), |path| {
        path == Path::new("here.json")
    });
    let auth = all.auth().unwrap();
    assert_eq!(
        [auth.secret_file, auth.jwks_file, auth.public_key_file],
        ["/etc/fanfare/secrets", "here.json", "/keys/a.pem"].map(Path::new)
    );
}
