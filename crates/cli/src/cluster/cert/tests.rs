//! Tests for `fanfare cluster cert`, in temporary directories.

use fanfare_host::simulated::PausedClock;
use fanfare_host::{Clock, RealDisk};
use fanfare_server::config::{Config, PeerTls};
use fanfare_server::tls;
use tempfile::TempDir;

use super::*;
use crate::failure::usage_error;
use crate::testing::args;

fn made(dir: &TempDir, line: &str) -> Result<(), Failure> {
    let line = format!("{line} --dir {}", dir.path().display());
    run(&args(&line.split(' ').collect::<Vec<_>>()))
}

fn text_of(dir: &TempDir, name: &str) -> String {
    text::file(&dir.path().join(name)).unwrap()
}

fn credentials(dir: &TempDir, ca: &str, cluster: &str, node: &str) -> Result<Credentials, String> {
    let of = |ending: &str| text_of(dir, &format!("{node}.{ending}"));
    let certificate = Certificate::read(&of("pem"), &of("key")).unwrap();
    let Names { cluster, node } = Names::of(cluster, node);
    let made = Credentials::new(
        certificate,
        ca,
        (&cluster, &node),
        Arc::new(RealClock::new()),
    );
    made.map_err(|why| why.to_string())
}

#[test]
fn a_cluster_gets_an_authority_and_its_nodes_certificates_for_their_names() {
    let dir = TempDir::new().unwrap();
    made(&dir, "--cluster prod n1 n2").unwrap();
    let ca = text_of(&dir, "ca.pem");
    assert!(credentials(&dir, &ca, "prod", "n1").is_ok());
    assert!(
        credentials(&dir, &ca, "PROD", "n2").is_ok(),
        "names are case-insensitive"
    );
    let refused = credentials(&dir, &ca, "staging", "n1").unwrap_err();
    assert!(refused.contains("refuse"), "{refused}");
    // A third node is added later, and signed by the same CA.
    made(&dir, "--cluster prod n3").unwrap();
    assert_eq!(text_of(&dir, "ca.pem"), ca);
    assert!(credentials(&dir, &ca, "prod", "n3").is_ok());
}

#[test]
fn renewing_in_the_wrong_directory_creates_no_ca() {
    let dir = TempDir::new().unwrap();
    let why = usage_error(made(&dir, "--cluster prod n1 --renew"));
    assert!(why.contains("--dir"), "{why}");
    assert!(!dir.path().join("ca.pem").exists());
}

#[test]
fn a_new_certificate_is_for_the_old_key() {
    let dir = TempDir::new().unwrap();
    made(&dir, "--cluster prod n1").unwrap();
    let (cert, key) = (text_of(&dir, "n1.pem"), text_of(&dir, "n1.key"));
    let why = usage_error(made(&dir, "--cluster prod n1"));
    assert!(why.contains("--renew"), "{why}");
    made(&dir, "--cluster prod n1 --renew --host push.example").unwrap();
    assert_ne!(text_of(&dir, "n1.pem"), cert);
    assert_eq!(text_of(&dir, "n1.key"), key);
    // The next renewal keeps the host name.
    made(&dir, "--cluster prod n1 --renew").unwrap();
    assert!(text_of(&dir, "n1.pem").starts_with("Hosts: push.example\n"));
}

#[test]
fn invalid_flags_are_rejected_before_anything_is_written() {
    let dir = TempDir::new().unwrap();
    for wrong in [
        "--host https://push.example:8443",
        "--host push.example:8443",
        "--expires 0s",
        "--expires 100000d",
    ] {
        assert!(
            made(&dir, &format!("--cluster prod n1 {wrong}")).is_err(),
            "{wrong}"
        );
    }
    assert!(!dir.path().join("ca.key").exists());
    made(
        &dir,
        "--cluster prod n1 --host *.push.example,192.0.2.4,::1",
    )
    .unwrap();
}

#[test]
fn a_partly_created_authority_is_completed() {
    let dir = TempDir::new().unwrap();
    made(&dir, "--cluster prod n1").unwrap();
    let key = text_of(&dir, "ca.key");
    let other = TempDir::new().unwrap();
    create(&other.path().join("ca.key"), &key).unwrap();
    made(&other, "--cluster prod n2").unwrap();
    assert_eq!(text_of(&other, "ca.key"), key);
}

#[test]
fn a_missing_authority_key_is_reported() {
    let dir = TempDir::new().unwrap();
    made(&dir, "--cluster prod n1").unwrap();
    let other = TempDir::new().unwrap();
    create(&other.path().join("ca.pem"), &text_of(&dir, "ca.pem")).unwrap();
    let why = usage_error(made(&other, "--cluster prod n2"));
    assert!(
        why.contains("ca.key") && why.contains("both files"),
        "{why}"
    );
    // A node cannot overwrite the CA's files.
    let before = text_of(&dir, "ca.pem");
    assert!(made(&dir, "--cluster prod CA --renew").is_err());
    assert_eq!(text_of(&dir, "ca.pem"), before);
    for name in ["-n", "a.b", ""] {
        assert!(!is_label(name), "{name}");
    }
}

#[test]
fn a_node_reports_certificate_expiry_and_how_to_renew() {
    let dir = TempDir::new().unwrap();
    made(&dir, "--cluster prod n1 --expires 30d").unwrap();
    let at = |name: &str| dir.path().join(name);
    let mut config = Config {
        cluster: "prod".to_owned(),
        name: "n1".to_owned(),
        ..Config::default()
    };
    config.peer.tls = PeerTls {
        cert: at("n1.pem"),
        key: at("n1.key"),
        ca: at("ca.pem"),
    };
    let day = 86_400;
    let check_after = |days: u64| {
        let then_ms = RealClock::new().wall_ms() + (days * day - 60) * 1_000;
        let clock: Arc<dyn Clock> = Arc::new(PausedClock::starting_at(then_ms));
        tls::check(&config, &RealDisk, &clock).map_err(|why| why.to_string())
    };
    assert_eq!(check_after(2).unwrap(), Vec::<String>::new());
    let soon = check_after(21).unwrap().join("\n");
    assert!(soon.contains("expires in 9 days"), "{soon}");
    let expired = check_after(31).unwrap_err();
    let file = at("n1.pem").display().to_string();
    let command = "`fanfare cluster cert --cluster prod n1 --renew --dir DIR`";
    for part in ["`peer.tls`", &file, "it expired on 20", command] {
        assert!(expired.contains(part), "{part}: {expired}");
    }
}
