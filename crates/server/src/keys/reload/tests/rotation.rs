//! Keys that appear and are withdrawn, issuers that fail, reloads, and proxies.

use hyper_util::client::proxy::matcher::Matcher;

use super::*;
use crate::config::check_url;
use crate::keys::proxy::Proxied;
use crate::keys::requests::MIN_FETCH_INTERVAL;

const NO_KEYS: &str = r#"{"keys":[]}"#;

/// Returns an issuer with one key, `old`, and a node that has fetched it.
async fn started() -> (FakeIssuer, Node) {
    let old = jwks_with_key("rsa", "old");
    let issuer = FakeIssuer::open(Some(response("200 OK", &old))).await;
    let mut node = Node::begin(&issuer.auth(), Arc::new(RealDisk));
    node.wait_for_keys(&old).await;
    (issuer, node)
}

impl Node {
    fn remarks(&self) -> String {
        self.metrics.remarks.get(|_| true).join("\n")
    }

    /// Lets the rate limit pass, and waits for the fetch that a token of this key causes.
    async fn fetch_for(&self, key: &str) {
        self.manual_clock.advance(MIN_FETCH_INTERVAL);
        self.issuer().request_key(key).await;
    }
}

#[tokio::test]
async fn s20_a_new_key_is_fetched_at_once_for_the_first_token_that_names_it() {
    let (issuer, node) = started().await;
    let new = jwks_with_key("p256", "new");
    issuer.respond_with(Some(response("200 OK", &new)));
    futures_util::future::join_all((0..1_000).map(|_| node.issuer().request_key("new"))).await;
    let keys = node.tokens.keys.borrow().clone();
    assert!(keys.is_same(&Keys::set(&new).unwrap().0));
    assert_eq!(issuer.request_count(), 2);
    assert_eq!(
        node.issuer().retry_after("old"),
        None,
        "a withdrawn key is rejected without a retry hint"
    );
}

#[tokio::test]
async fn an_unknown_key_is_only_rejected_after_a_later_fetch_and_fetches_are_limited() {
    let (issuer, mut node) = started().await;
    node.issuer().request_key("made up").await;
    assert_eq!(node.issuer().retry_after("made up"), None);
    let new = jwks_with_key("p256", "new");
    issuer.respond_with(Some(response("200 OK", &new)));
    for key in (0..1_000).map(|n| n.to_string()).chain(["new".to_owned()]) {
        node.issuer().request_key(&key).await;
        assert_eq!(node.issuer().retry_after(&key), Some(MIN_FETCH_INTERVAL));
    }
    assert_eq!(issuer.request_count(), 2);
    // The fetch is made when the rate limit allows it, without another token.
    node.manual_clock.advance(MIN_FETCH_INTERVAL);
    node.wait_for_keys(&new).await;
    assert_eq!(node.issuer().retry_after("999"), None);
    assert_eq!(issuer.request_count(), 3);
}

#[tokio::test]
async fn a_failing_issuer_is_reported_and_its_new_key_is_not_rejected() {
    let (issuer, node) = started().await;
    let cut = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n1\r\n{\r\nx";
    let gzip = "HTTP/1.1 200 OK\r\nContent-Encoding: gzip\r\nContent-Length: 0\r\n\r\n";
    for (response, cause) in [
        (response("503 Service Unavailable", ""), "503"),
        (cut.to_owned(), "cut off"),
        (gzip.to_owned(), "compressed"),
    ] {
        issuer.respond_with(Some(response));
        node.fetch_for("new").await;
        assert!(node.issuer().retry_after("new").is_some());
        let remarks = node.remarks();
        assert!(
            remarks.contains("`auth.jwks_url`") && remarks.contains(cause),
            "{remarks}"
        );
    }
    assert_eq!(
        node.metrics.token_keys_age.seconds(),
        3 * MIN_FETCH_INTERVAL.as_secs()
    );
    issuer.respond_with(Some(response("200 OK", &jwks_with_key("p256", "new"))));
    node.fetch_for("new").await;
    assert_eq!(node.remarks(), "");
    assert_eq!(node.metrics.token_keys_age.seconds(), 0);
}

#[tokio::test]
async fn a_set_without_a_usable_key_withdraws_the_old_ones() {
    for set in [NO_KEYS.to_owned(), jwks_with_key("secret", "secret")] {
        let (issuer, mut node) = started().await;
        issuer.respond_with(Some(response("200 OK", &set)));
        node.reload.send_replace(());
        node.wait_for_keys(NO_KEYS).await;
        assert!(node.remarks().contains("are refused"), "{}", node.remarks());
    }
}

#[tokio::test]
async fn a_reload_withdraws_the_keys_of_one_file_although_another_is_unreadable() {
    let dir = TempDir::new().unwrap();
    let write = |name: &str, text: &str| {
        let path = dir.path().join(name);
        testing::write(&path, text);
        path
    };
    let secret = "s".repeat(32);
    let auth = Auth {
        secret_file: write("secrets", &secret),
        jwks_file: write("keys", &jwks_with_key("rsa", "leaked")),
        ..Auth::default()
    };
    let mut node = Node::begin(&auth, Arc::new(RealDisk));
    write("secrets", "too short");
    write("keys", NO_KEYS);
    node.reload.send_replace(());
    let left = Keys::secrets(&secret).unwrap();
    let withdrawn = node.tokens.keys.wait_for(|keys| keys.is_same(&left));
    drop(tokio::time::timeout(TEST_TIMEOUT, withdrawn).await.unwrap());
    assert!(node.remarks().contains("`auth.secret_file`"));
}

/// Accepts one tunnel, relays it to `target` whatever it asks for, and returns its request.
async fn relay_once(proxy: &TcpListener, target: &str) -> String {
    let (mut client, _) = proxy.accept().await.unwrap();
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        head.push(client.read_u8().await.unwrap());
    }
    let mut server = TcpConnector.connect(target).await.unwrap();
    client.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await.unwrap();
    drop(tokio::io::copy_bidirectional(&mut client, &mut server).await);
    String::from_utf8(head).unwrap()
}

#[tokio::test]
async fn an_issuer_is_reached_through_a_proxy_unless_it_is_excluded() {
    let set = jwks_with_key("rsa", "only");
    let issuer = FakeIssuer::open(Some(response("200 OK", &set))).await;
    let proxy = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://anna:pw@{}", proxy.local_addr().unwrap());
    let begin = |no_proxy: &str| {
        let rules = Matcher::builder()
            .https(url.as_str())
            .no(no_proxy)
            .build_lossy();
        let direct = TlsConnector::new(Arc::new(TcpConnector));
        let connector = Arc::new(Proxied::new(direct, rules));
        Node::begin_with(&issuer.auth(), Arc::new(RealDisk), connector)
    };
    // The proxy accepts no tunnel yet, so this succeeds only over a direct connection.
    begin("127.0.0.0/8").wait_for_keys(&set).await;
    let mut node = begin("other.example");
    let both = async {
        tokio::join!(
            relay_once(&proxy, &issuer.address),
            node.wait_for_keys(&set)
        )
    };
    let (request, ()) = tokio::time::timeout(TEST_TIMEOUT, both).await.unwrap();
    assert!(request.starts_with(&format!("CONNECT {} ", issuer.address)));
    assert!(request.contains("Basic YW5uYTpwdw=="), "{request}");
}

#[test]
fn cleartext_is_allowed_for_loopback_only() {
    for (url, address) in [
        ("http://localhost/keys", "localhost:80"),
        ("http://127.0.0.1:8180/keys", "127.0.0.1:8180"),
        ("http://[::1]:8180/keys", "[::1]:8180"),
        ("https://login.example/a@b", "https://login.example:443"),
    ] {
        assert_eq!(check_url(url).unwrap().1, address);
    }
    for host in ["login.example", "localhost.example", "192.0.2.1"] {
        let why = check_url(&format!("http://{host}/keys")).unwrap_err();
        assert!(why.contains("must begin with https://"));
    }
}
