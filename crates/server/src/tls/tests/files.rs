//! Tests of certificate files in the wrong format, and of short-lived certificates.

use super::*;

/// Valid for six days. Only its dates are used.
const SHORT: &str = include_str!("../../../../host/testdata/six-days.pem");

fn problem(cert: &[u8], key: &[u8]) -> String {
    let files = Pair::of(NODE);
    testing::write(&files.path("cert"), cert);
    testing::write(&files.path("key"), key);
    let why = read("edge.tls", &files.tls(), &RealDisk).unwrap_err();
    why.to_string()
}

#[test]
fn a_file_in_the_wrong_form_is_named_with_its_fix() {
    let [cert, key] = NODE.map(str::as_bytes);
    let encrypted = NODE[1].replace("PRIVATE KEY", "ENCRYPTED PRIVATE KEY");
    let reversed = format!("{}{}", OTHER[0], NODE[0]);
    for (why, expected) in [
        (problem(cert, b"\n"), "/key): the key file is empty"),
        (
            problem(cert, encrypted.as_bytes()),
            "/key): the key is encrypted",
        ),
        (
            problem(b"\x30\x82\x01\x7f\x30\x82", key),
            "/cert): it is in the binary DER",
        ),
        (
            problem(b"\x30\x82\x04\x20\x02\x01\x03", key),
            "/cert): it is a PKCS#12 file",
        ),
        (
            problem(reversed.as_bytes(), key),
            "the server's certificate must come first",
        ),
    ] {
        assert!(why.contains(expected), "{why}");
    }
}

#[test]
fn a_short_certificate_is_reported_in_the_last_third_of_its_life() {
    let shown = Certificate::read(SHORT, NODE[1])
        .unwrap()
        .peer_certificate()
        .unwrap();
    let hours = |count: u64| Duration::from_secs(count * 3_600);
    assert_eq!(shown.lifetime(), Some(hours(6 * 24)));
    let is_reported = |left| ends_soon(&shown, shown.ends().unwrap() - hours(left)).is_some();
    assert_eq!([143, 49, 47].map(is_reported), [false, false, true]);
}

#[tokio::test]
async fn a_reload_installs_a_new_certificate_immediately() {
    let files = Pair::of(NODE);
    let mut config = Config::default();
    config.edge.tls = files.tls();
    let metrics = Arc::new(Metrics::default());
    let stopped = clock_at(0);
    let (_deps, reloader) = enable(machine(stopped).await, &config, Arc::clone(&metrics)).unwrap();
    files.put("cert", SHORT);
    let (reload, reloads) = watch::channel(());
    reload.send_replace(());
    let renewed = async {
        while metrics.certificate_lifetimes.get() != [("edge", 6 * 86_400)] {
            tokio::task::yield_now().await;
        }
    };
    tokio::select! {
        () = reloader.run(reloads) => panic!("the task has ended"),
        renewed = tokio::time::timeout(Duration::from_secs(60), renewed) => renewed.unwrap(),
    }
}
