//! Tests of key reloading, with a fake issuer on loopback and a manual clock.

mod rotation;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use fanfare_edge::token::Issuer;
use fanfare_host::simulated::ManualClock;
use fanfare_host::{
    Certificate, Connector, File, Listener as _, Open, RealDisk, Space, TcpConnector, TcpListener,
    TlsAcceptor,
};
use parking_lot::Mutex;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio_util::sync::{CancellationToken, DropGuard};
use tokio_util::task::TaskTracker;

use super::*;
use crate::testing;

const SET: &str = include_str!("../../../../edge/testdata/jwks.json");
const CA: &str = include_str!("../../../../host/testdata/ca.pem");
const TEST_TIMEOUT: Duration = Duration::from_secs(60);

/// An issuer that sends its current response to each request.
struct FakeIssuer {
    address: String,
    response: Arc<Mutex<Option<String>>>,
    requested: watch::Receiver<u64>,
    /// The number of requests that have been completed or deliberately left without a response.
    responded: watch::Receiver<u64>,
    _over: DropGuard,
}

fn response(status: &str, body: &str) -> String {
    let length = body.len();
    format!(
        "HTTP/1.1 {status}\r\nLocation: https://127.0.0.1:1/\r\nContent-Length: {length}\r\n\r\n{body}"
    )
}

/// Returns a key set with only the key `name`, renamed to `renamed`.
fn jwks_with_key(name: &str, renamed: &str) -> String {
    let mut set: serde_json::Value = serde_json::from_str(SET).unwrap();
    let keys = set["keys"].as_array_mut().unwrap();
    keys.retain(|key| key["kid"] == name);
    keys[0]["kid"] = renamed.into();
    set.to_string()
}

impl FakeIssuer {
    async fn open(first: Option<String>) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let key = include_str!("../../../../host/testdata/node.key.pem");
        let chain = include_str!("../../../../host/testdata/node.pem");
        let secured = TlsAcceptor::new(&Certificate::read(chain, key).unwrap(), None).unwrap();
        let (count, requested) = watch::channel(0);
        let (ended, responded) = watch::channel(0);
        let response = Arc::new(Mutex::new(first));
        let (held, over) = (Arc::clone(&response), CancellationToken::new());
        let serve = async move {
            // A connection that gets no response is kept open.
            let mut silent = Vec::new();
            loop {
                let (stream, from) = listener.accept().await.unwrap();
                let mut stream = secured.over(&stream, from);
                let mut head = Vec::new();
                while !head.ends_with(b"\r\n\r\n") {
                    let Ok(1..) = stream.read_buf(&mut head).await else {
                        break;
                    };
                }
                // The response is chosen before the count changes, so a test that sees the count
                // can set the next one.
                count.send_modify(|count| *count += 1);
                let response = held.lock().clone();
                match response {
                    Some(response) => {
                        let sent = stream.write_all(response.as_bytes()).await;
                        // The client may disconnect before it has read everything.
                        while sent.is_ok() && !response.is_empty() {
                            let Ok(1..) = stream.read_buf(&mut head).await else {
                                break;
                            };
                        }
                    }
                    None => silent.push(stream),
                }
                ended.send_modify(|ended| *ended += 1);
            }
        };
        TaskTracker::new().spawn(over.clone().run_until_cancelled_owned(serve));
        Self {
            address,
            response,
            requested,
            responded,
            _over: over.drop_guard(),
        }
    }

    fn respond_with(&self, response: Option<String>) {
        *self.response.lock() = response;
    }

    fn request_count(&self) -> u64 {
        *self.requested.borrow()
    }

    /// Advances the clock until the issuer has sent its current response.
    async fn wait_for_fetch(&self, node: &Node, what: &str) {
        let wanted = self.request_count() + 1;
        let responded = self.responded.clone();
        node.advance_until(what, responded, |times| *times >= wanted)
            .await;
    }

    fn auth(&self) -> Auth {
        Auth {
            jwks_url: format!("https://{}/keys", self.address),
            ..Auth::default()
        }
    }
}

/// The key reloader of a node.
struct Node {
    manual_clock: ManualClock,
    tokens: Tokens,
    metrics: Arc<Metrics>,
    reload: watch::Sender<()>,
    _over: DropGuard,
}

impl Node {
    fn begin(auth: &Auth, disk: Arc<dyn Disk>) -> Self {
        Self::begin_with(auth, disk, Arc::new(TcpConnector))
    }

    fn begin_with(auth: &Auth, disk: Arc<dyn Disk>, connector: Arc<dyn Connector>) -> Self {
        let manual_clock = ManualClock::default();
        let connector = TlsConnector::trusting(connector, CA).unwrap();
        let (metrics, (reload, reloads)) = (Arc::<Metrics>::default(), watch::channel(()));
        let clock = Arc::new(manual_clock.clone());
        let begun = begin(auth, disk, clock, connector, Arc::clone(&metrics));
        let (tokens, reloader) = begun.unwrap().unwrap();
        let over = CancellationToken::new();
        TaskTracker::new().spawn(
            over.clone()
                .run_until_cancelled_owned(reloader.run(reloads)),
        );
        Self {
            manual_clock,
            tokens,
            metrics,
            reload,
            _over: over.drop_guard(),
        }
    }

    fn issuer(&self) -> &dyn Issuer {
        self.tokens.issuer.as_deref().unwrap()
    }

    /// Waits until the node has these keys.
    async fn wait_for_keys(&mut self, set: &str) {
        let wanted = Keys::set(set).unwrap().0;
        let same = self.tokens.keys.wait_for(|keys| keys.is_same(&wanted));
        let same = tokio::time::timeout(TEST_TIMEOUT, same).await;
        drop(same.expect("other keys").unwrap());
    }

    /// Advances the clock until a watched value satisfies a condition. Each advance times out a
    /// fetch in flight, so the real wait doubles every round to suit slow machines.
    async fn advance_until<T>(
        &self,
        what: &str,
        mut seen: watch::Receiver<T>,
        is: impl Fn(&T) -> bool,
    ) {
        for round in 0..10 {
            self.manual_clock.advance(FETCH_INTERVAL);
            let wait = Duration::from_millis(100 << round);
            let found = tokio::time::timeout(wait, seen.wait_for(&is)).await;
            if found.is_ok_and(|found| found.is_ok()) {
                return;
            }
        }
        panic!("timed out waiting for {what}");
    }

    /// Advances the clock until the node has these keys.
    async fn advance_until_keys(&self, set: &str) {
        let (wanted, keys) = (Keys::set(set).unwrap().0, self.tokens.keys.clone());
        let same = |keys: &Arc<Keys>| keys.is_same(&wanted);
        self.advance_until("new keys", keys, same).await;
    }
}

#[tokio::test]
async fn s21_the_old_keys_stay_in_use_while_an_issuer_sends_no_valid_set() {
    let good = jwks_with_key("rsa", "good");
    let issuer = FakeIssuer::open(Some(response("200 OK", &good))).await;
    let mut node = Node::begin(&issuer.auth(), Arc::new(RealDisk));
    node.wait_for_keys(&good).await;
    let key: serde_json::Value = serde_json::from_str(&good).unwrap();
    let many = serde_json::json!({ "keys": vec![key["keys"][0].clone(); 65] }).to_string();
    for (what, invalid) in [
        ("a redirect", response("302 Found", "")),
        (
            "an error",
            response("500 Internal Server Error", &jwks_with_key("p256", "bad")),
        ),
        (
            "1 MiB",
            response("200 OK", &format!("{good}{}", " ".repeat(1 << 20))),
        ),
        ("65 keys", response("200 OK", &many)),
        ("garbage", response("200 OK", "<html>")),
        ("nothing", String::new()),
    ] {
        issuer.respond_with(Some(invalid));
        issuer.wait_for_fetch(&node, what).await;
    }
    // The issuer hangs, and the fetch times out after 5 s.
    issuer.respond_with(None);
    issuer.wait_for_fetch(&node, "garbage").await;
    node.wait_for_keys(&good).await;
    let new = jwks_with_key("p256", "new");
    issuer.respond_with(Some(response("200 OK", &new)));
    node.advance_until_keys(&new).await;
}

#[tokio::test]
async fn a_failed_first_fetch_is_retried_soon() {
    let set = jwks_with_key("rsa", "first");
    let issuer = FakeIssuer::open(Some(response("503 Service Unavailable", ""))).await;
    let node = Node::begin(&issuer.auth(), Arc::new(RealDisk));
    assert!(node.tokens.keys.borrow().is_same(&Keys::awaited()));
    let mut requested = issuer.requested.clone();
    drop(requested.wait_for(|times| *times == 1).await.unwrap());
    issuer.respond_with(Some(response("200 OK", &set)));
    node.advance_until_keys(&set).await;
}

/// A disk that can be made to panic.
struct Broken(AtomicBool);

impl Disk for Broken {
    fn open(&self, path: &Path, how: Open) -> io::Result<Box<dyn File>> {
        assert!(!self.0.swap(false, Ordering::Relaxed), "on purpose");
        RealDisk.open(path, how)
    }
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        RealDisk.rename(from, to)
    }
    fn remove(&self, path: &Path) -> io::Result<()> {
        RealDisk.remove(path)
    }
    fn remove_dir(&self, path: &Path) -> io::Result<()> {
        RealDisk.remove_dir(path)
    }
    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        RealDisk.create_dir_all(path)
    }
    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        RealDisk.sync_dir(path)
    }
    fn list(&self, dir: &Path) -> io::Result<Vec<PathBuf>> {
        RealDisk.list(dir)
    }
    fn space(&self, path: &Path) -> io::Result<Space> {
        RealDisk.space(path)
    }
}

#[tokio::test]
async fn rereading_continues_after_a_failure() {
    let dir = TempDir::new().unwrap();
    let path = dir.path().join("jwks.json");
    let write = |text: &str| testing::write(&path, text);
    let (old, new) = (jwks_with_key("rsa", "old"), jwks_with_key("p256", "new"));
    write(&old);
    let auth = Auth {
        jwks_file: path.clone(),
        ..Auth::default()
    };
    let disk = Arc::new(Broken(AtomicBool::new(false)));
    let mut node = Node::begin(&auth, Arc::clone(&disk) as _);
    node.wait_for_keys(&old).await;
    write(&new);
    disk.0.store(true, Ordering::Relaxed);
    node.manual_clock.advance_to_timer(REREAD_INTERVAL).await;
    node.manual_clock.advance_to_timer(REREAD_INTERVAL).await;
    node.wait_for_keys(&new).await;
    assert!(!disk.0.load(Ordering::Relaxed), "it has failed once");
}

#[tokio::test]
async fn the_last_secret_can_be_removed_like_any_other() {
    let dir = TempDir::new().unwrap();
    let path = dir.path().join("secrets");
    let write = |text: &str| testing::write(&path, text);
    write(&"s".repeat(32));
    let auth = Auth {
        secret_file: path.clone(),
        ..Auth::default()
    };
    let node = Node::begin(&auth, Arc::new(RealDisk));
    let mut keys = node.tokens.keys.clone();
    assert!(!keys.borrow_and_update().is_empty());
    write("# it has leaked\n");
    node.manual_clock.advance_to_timer(REREAD_INTERVAL).await;
    assert!(
        !node.tokens.keys.borrow().is_empty(),
        "it may be written now"
    );
    node.manual_clock.advance_to_timer(REREAD_INTERVAL).await;
    let none = tokio::time::timeout(TEST_TIMEOUT, keys.wait_for(|keys| keys.is_empty())).await;
    drop(none.expect("the old one counts").unwrap());
}
