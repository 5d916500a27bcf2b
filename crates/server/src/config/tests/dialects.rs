//! Tests of the sections of dialects.

use super::*;

const APP: &str = "[[pusher.apps]]\napp_id = \"7\"\nkey = \"k\"\n";

#[test]
fn a_dialects_secret_is_enough_but_does_not_open_the_peer_port() {
    let closed = GOOD.replace("insecure_open = true", "");
    let keys = problem_keys(&format!("{closed}{APP}secret = \"s\""));
    assert_eq!(keys, ["peer.cleartext"]);
}

#[test]
fn a_preset_secret_is_accepted_only_on_loopback() {
    let text = format!("{GOOD}{APP}secret = \"app-secret\"\n");
    layers(&text).resolve().unwrap();
    let keys = problem_keys(&format!("{text}[edge]\nlisten = \"0.0.0.0:8080\""));
    assert_eq!(keys, ["pusher.apps[0].secret"]);
}

#[test]
fn the_secret_of_an_app_appears_in_no_setting_or_problem() {
    for section in [
        format!("{APP}secret = \"424242\""),
        format!("{APP}secret = 424242"),
        format!("{APP}private = \"424242\""),
        "[pusher]\napps = [\"7:k:424242\"]".to_owned(),
        "[pusher.apps]\nsecret = \"424242\"".to_owned(),
    ] {
        let all = layers(&format!("{GOOD}{section}"));
        let mut settings = all.settings();
        settings.retain(|setting| !setting.secret);
        let shown = format!("{settings:?} {:?}", all.resolve());
        assert!(!shown.contains("424242"), "{section}");
    }
}

#[test]
fn the_secret_file_of_an_app_is_found_next_to_the_configuration() {
    let mut all = layers(&format!("{GOOD}{APP}secret_file = \"app\""));
    all.locate_files("/etc/fanfare".as_ref(), |_| false);
    let secret = all.resolve().unwrap().dialect_secrets().next().unwrap();
    assert_eq!(secret.file.to_str(), Some("/etc/fanfare/app"));
}

#[test]
fn a_variable_for_a_file_replaces_the_preset_secret() {
    let mut all = Layers::default();
    all.environment([("FANFARE_PUSHER__SECRET_FILE".to_owned(), "app".to_owned())]);
    let (config, _) = all.dev_dialects().unwrap();
    let value = |key| {
        config
            .dialect_secrets()
            .find(|one| one.key == key)
            .unwrap()
            .value
            .0
    };
    assert_eq!(
        ["pusher.secret", "centrifugo.secret"].map(value),
        ["", "secret"]
    );
}

#[test]
fn each_setting_that_opens_a_dialects_topics_gets_a_warning() {
    let anonymous = "[auth.anonymous]\nsubscribe = [\"news.>\"]\nhistory = [\"*.7.>\"]";
    let user =
        "[auth.user]\nsubscribe = [\">\"]\npublish = [\"{sub}.>\"]\nhistory = [\"user.{sub}.>\"]";
    let config = layers(&format!("{GOOD}{APP}secret = \"s\"\n{anonymous}\n{user}")).resolve();
    let warnings = config.unwrap().open_dialect_warnings();
    let keys = warnings.iter().filter_map(|text| text.split('`').nth(1));
    assert_eq!(
        Vec::from_iter(keys),
        [
            "insecure_open",
            "auth.anonymous.history",
            "auth.user.subscribe",
            "auth.user.publish"
        ]
    );
}
