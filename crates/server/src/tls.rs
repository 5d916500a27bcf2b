//! Certificates of a node's ports, from where the configuration names them. Files are read again each minute, so
//! that a certificate is renewed without a restart.

mod expiry;

use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use fanfare_host::{
    BadCertificate, Certificate, Cleartext, Clock, Connector, Credentials, Disk, Listener,
    MutualConnector, Secured, Stream, beside,
};
use futures_util::future::{BoxFuture, FutureExt as _};
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::bound::{Deps, Listeners};
use crate::config::{Config, PeerTls, Tls};
use crate::keys::{Unusable, pem_of};
use crate::metrics::Metrics;
use crate::remarks::Remarks;
pub use expiry::ends_soon;
use expiry::{Ending, now};

/// Between two looks at the files.
const LOOK: Duration = Duration::from_secs(60);
const PEER: &str = "peer.tls";

/// What a certificate says of a node. No public authority signs for such names.
pub struct Names {
    /// All nodes of the cluster have it.
    pub cluster: String,
    /// This node has it.
    pub node: String,
}

impl Names {
    /// By the names of the configuration.
    pub fn of(cluster: &str, node: &str) -> Self {
        let cluster = format!("{cluster}.fanfare.internal");
        Self {
            node: format!("{node}.{cluster}"),
            cluster,
        }
    }
}

/// True if a name can be a part of one in a certificate.
pub fn is_label(name: &str) -> bool {
    let allowed = |b: u8| b.is_ascii_alphanumeric() || b == b'_' || b == b'-';
    let ends = name.starts_with('-') || name.ends_with('-');
    (1..=63).contains(&name.len()) && !ends && name.bytes().all(allowed)
}

/// Ports for clients and operators, each with the key of its table and whether it takes cleartext beside.
fn ports(config: &Config) -> [(&'static str, &Tls, bool); 3] {
    let Config {
        edge, grpc, ops, ..
    } = config;
    [
        ("edge.tls", &edge.tls, edge.cleartext),
        ("grpc.tls", &grpc.tls, grpc.cleartext),
        ("ops.tls", &ops.tls, ops.cleartext),
    ]
}

/// Reads all certificates that are named: what is wrong with the first that cannot be used, else which of them have
/// ended, or soon will.
pub fn check(
    config: &Config,
    disk: &dyn Disk,
    clock: &Arc<dyn Clock>,
) -> Result<Vec<String>, Unusable> {
    let mut ending = Vec::new();
    for (key, tls, _) in ports(config) {
        if tls.is_on() {
            let certificate = read(key, tls, disk)?;
            ending.push(Ending::of(key, &tls.cert, &certificate, config));
        }
    }
    if config.peer.tls.is_on() {
        let own = credentials(config, disk, clock)?;
        let cert = &config.peer.tls.cert;
        ending.push(Ending::of(PEER, cert, own.certificate(), config));
    }
    let now = now(&**clock);
    let told =
        |one: &Ending| Some(Unusable::of_file(one.key, &one.file, one.word(now)?).to_string());
    Ok(ending.iter().filter_map(told).collect())
}

fn file(key: &'static str, path: &Path, disk: &dyn Disk) -> Result<String, Unusable> {
    pem_of(disk, path).map_err(|why| Unusable::of_file(key, path, why))
}

/// Whatever is wrong with a certificate is said of the file that it stands in.
fn told(key: &'static str, cert: &Path) -> impl Fn(BadCertificate) -> Unusable {
    move |why| Unusable::of_file(key, cert, why.to_string())
}

fn read(key: &'static str, tls: &Tls, disk: &dyn Disk) -> Result<Certificate, Unusable> {
    let (chain, secret) = (file(key, &tls.cert, disk)?, file(key, &tls.key, disk)?);
    Certificate::check_key(&secret).map_err(told(key, &tls.key))?;
    Certificate::read(&chain, &secret).map_err(told(key, &tls.cert))
}

fn credentials(
    config: &Config,
    disk: &dyn Disk,
    clock: &Arc<dyn Clock>,
) -> Result<Credentials, Unusable> {
    let PeerTls { cert, key, ca } = &config.peer.tls;
    let pair = Tls {
        cert: cert.clone(),
        key: key.clone(),
    };
    let (own, authorities) = (read(PEER, &pair, disk)?, file(PEER, ca, disk)?);
    let (ending, now) = (Ending::of(PEER, cert, &own, config), now(&**clock));
    if let Some(why) = ending.word(now).filter(|_| ending.has_ended(now)) {
        return Err(Unusable::of_file(PEER, cert, why));
    }
    let Names { cluster, node } = Names::of(&config.cluster, &config.name);
    let credentials = Credentials::new(own, &authorities, (&cluster, &node), Arc::clone(clock));
    credentials.map_err(told(PEER, cert))
}

/// A listener above which nobody sees whether TLS is spoken.
struct Secure {
    under: Box<dyn Listener>,
    secured: Arc<Secured>,
}

impl Listener for Secure {
    fn accept(&self) -> BoxFuture<'_, io::Result<(Stream, SocketAddr)>> {
        async {
            let (stream, from) = self.under.accept().await?;
            Ok((self.secured.over(&stream, from), from))
        }
        .boxed()
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.under.local_addr()
    }
}

/// Says why nodes are not reached, which the way to each of them says once.
struct Explained {
    under: Arc<dyn Connector>,
    remarks: Remarks,
    /// Where this node is itself: as it tells the others, and as it listens.
    own: [String; 2],
    /// Another node was reached with the credentials that there are.
    reached: Arc<AtomicBool>,
}

impl Connector for Explained {
    fn connect(&self, address: &str) -> BoxFuture<'static, io::Result<Stream>> {
        let (connecting, remarks) = (self.under.connect(address), self.remarks.clone());
        let reached = Arc::clone(&self.reached);
        let other = self.own.iter().all(|own| own != address);
        let address = address.to_owned();
        async move {
            let connected = connecting.await;
            if connected.is_ok() && other {
                reached.store(true, Ordering::Relaxed);
            }
            let why = connected.as_ref().err().map(ToString::to_string);
            let why = why.filter(|why| why.starts_with("TLS"));
            let remark = why.map(|why| {
                format!(
                    "the node at {address} has no valid certificate, or trusts another authority: {why}"
                )
            });
            if remarks.note(&address, remark.clone())
                && let Some(remark) = remark
            {
                tracing::warn!("{remark}");
            }
            connected
        }
        .boxed()
    }
}

/// The port for other nodes, and the way to theirs.
type Both = (Box<dyn Listener>, Arc<dyn Connector>);

/// The certificates of a node, now and later.
pub(crate) struct Follow {
    disk: Arc<dyn Disk>,
    clock: Arc<dyn Clock>,
    files: Vec<Files>,
    metrics: Arc<Metrics>,
}

/// Reads files again and uses what is in them, if that is new.
type Renew = Arc<dyn Fn(&dyn Disk) -> Result<Option<Certificate>, Unusable> + Send + Sync>;

/// Whether what was read is the same as before, and the certificate in it.
type Read<T> = (fn(&T, &T) -> bool, fn(&T) -> &Certificate);

/// The files of one port.
struct Files {
    ending: Ending,
    renew: Renew,
    /// Why they were of no use when they were read last.
    wrong: Option<Unusable>,
}

impl Files {
    /// `read` gives what is in them, `put` uses it if it is not the `same`.
    fn of<T: Send + 'static>(
        ending: Ending,
        first: T,
        (same, shown): Read<T>,
        read: impl Fn(&dyn Disk) -> Result<T, Unusable> + Send + Sync + 'static,
        put: impl Fn(&T) -> Result<(), Unusable> + Send + Sync + 'static,
    ) -> Self {
        let current = Mutex::new(first);
        let renew = move |disk: &dyn Disk| {
            let new = read(disk)?;
            let mut current = current.lock();
            if same(&current, &new) {
                return Ok(None);
            }
            put(&new)?;
            *current = new;
            Ok(Some(shown(&current).clone()))
        };
        Self {
            ending,
            renew: Arc::new(renew),
            wrong: None,
        }
    }

    fn take(&mut self, found: Result<Option<Certificate>, Unusable>) {
        match found {
            Ok(new) => {
                if let Some(new) = new {
                    tracing::info!(
                        port = self.ending.key,
                        "new connections use the new certificate"
                    );
                    self.ending.renewed(new);
                }
                self.wrong = None;
            }
            Err(why) => {
                if self.wrong.as_ref() != Some(&why) {
                    tracing::error!(%why, "a certificate cannot be used: the old one stays in use");
                }
                self.wrong = Some(why);
            }
        }
    }
}

/// Has a node that starts speak TLS wherever certificates are named.
pub(crate) fn over(
    deps: Deps,
    config: &Config,
    metrics: Arc<Metrics>,
) -> Result<(Deps, Follow), Unusable> {
    let mut follow = Follow {
        disk: Arc::clone(&deps.disk),
        clock: Arc::clone(&deps.clock),
        files: Vec::new(),
        metrics,
    };
    let [edge, grpc, ops] = ports(config);
    let listeners = deps.listeners;
    let (edge, grpc, ops) = (
        follow.client_port(config, edge, listeners.edge)?,
        follow.client_port(config, grpc, listeners.grpc)?,
        follow.client_port(config, ops, listeners.ops)?,
    );
    let (peer, connector) = match config.peer.tls.is_on() {
        true => follow.peer_port(config, listeners.peer, deps.connector)?,
        false => (listeners.peer, deps.connector),
    };
    let listeners = Listeners {
        edge,
        grpc,
        peer,
        ops,
    };
    let deps = Deps {
        listeners,
        connector,
        ..deps
    };
    Ok((deps, follow))
}

impl Follow {
    fn cleartext(&self, taken: bool) -> Option<Arc<Cleartext>> {
        taken.then(|| Arc::clone(&self.metrics.cleartext))
    }

    fn client_port(
        &mut self,
        config: &Config,
        (key, tls, cleartext): (&'static str, &Tls, bool),
        under: Box<dyn Listener>,
    ) -> Result<Box<dyn Listener>, Unusable> {
        if !tls.is_on() {
            return Ok(under);
        }
        let first = read(key, tls, &*self.disk)?;
        let secured = Secured::new(&first, self.cleartext(cleartext));
        let secured = Arc::new(secured.map_err(told(key, &tls.cert))?);
        let ending = Ending::of(key, &tls.cert, &first, config);
        let (port, tls) = (Arc::clone(&secured), tls.clone());
        let read = move |disk: &dyn Disk| read(key, &tls, disk);
        let put = move |new: &Certificate| {
            port.replace(new);
            Ok(())
        };
        let shown: fn(&Certificate) -> &Certificate = |all| all;
        let files = Files::of(ending, first, (Certificate::is_same, shown), read, put);
        self.files.push(files);
        Ok(Box::new(Secure { under, secured }))
    }

    fn peer_port(
        &mut self,
        config: &Config,
        under: Box<dyn Listener>,
        below: Arc<dyn Connector>,
    ) -> Result<Both, Unusable> {
        let own = [
            config.peer.advertise.clone(),
            config.peer.listen.to_string(),
        ];
        let (config, cleartext) = (config.clone(), config.peer.cleartext);
        let first = credentials(&config, &*self.disk, &self.clock)?;
        let cert = config.peer.tls.cert.clone();
        let ending = Ending::of(PEER, &cert, first.certificate(), &config);
        let secured = Secured::mutual(&first, self.cleartext(cleartext));
        let secured = Arc::new(secured.map_err(told(PEER, &cert))?);
        let connector = MutualConnector::new(below, &first, cleartext);
        let connector = Arc::new(connector.map_err(told(PEER, &cert))?);
        let both = (Arc::clone(&secured), Arc::clone(&connector));
        let clock = Arc::clone(&self.clock);
        let (last, ca) = (Mutex::new(first.clone()), config.peer.tls.ca.clone());
        let reached = Arc::new(AtomicBool::new(false));
        let known = Arc::clone(&reached);
        let read = move |disk: &dyn Disk| credentials(&config, disk, &clock);
        let put = move |new: &Credentials| {
            let mut last = last.lock();
            // Credentials by which nobody was reached are those of a stranger: any others may be better.
            if known.load(Ordering::Relaxed) && !last.is_kin(new) {
                let why = "the other nodes do not trust any authority in this file yet, so this node could \
                           not reach them: add the new authority next to the old one first";
                return Err(Unusable::of_file(PEER, &ca, why.to_owned()));
            }
            let renewed = both.0.renew(new).and_then(|()| both.1.renew(new));
            renewed.map_err(told(PEER, &cert))?;
            known.store(false, Ordering::Relaxed);
            *last = new.clone();
            Ok(())
        };
        let of_both = (Credentials::is_same as _, Credentials::certificate as _);
        let files = Files::of(ending, first, of_both, read, put);
        self.files.push(files);
        let connector = Arc::new(Explained {
            under: connector,
            remarks: self.metrics.remarks.clone(),
            own,
            reached,
        });
        Ok((Box::new(Secure { under, secured }), connector))
    }

    /// Takes new certificates from the files as long as the node runs, and at once whenever `reload` changes. Of
    /// broken files the old ones stay.
    pub(crate) async fn run(mut self, mut reload: watch::Receiver<()>) {
        if self.files.is_empty() {
            return;
        }
        loop {
            self.tell();
            tokio::select! { biased;
                Ok(()) = reload.changed() => {}
                () = self.clock.sleep(LOOK) => {}
            }
            if self.look().await.is_err() {
                return;
            }
            let cleartext = &self.metrics.cleartext;
            if let Some(from) = cleartext.latest() {
                let open = cleartext.open.get();
                tracing::info!(%from, open, "some connections do not use TLS; this is the address of the \
                                             latest");
            }
        }
    }

    /// Says which of them end soon.
    fn tell(&mut self) {
        for files in &mut self.files {
            files.ending.look(&*self.clock, &self.metrics);
        }
    }

    /// Reads the files once; an error: the node ends.
    async fn look(&mut self) -> io::Result<()> {
        for files in &mut self.files {
            let (renew, disk) = (Arc::clone(&files.renew), Arc::clone(&self.disk));
            let found = beside(&*self.disk, move || renew(&*disk)).await?;
            files.take(found);
            let wrong = files.wrong.as_ref();
            let remark = wrong.map(|why| {
                format!("new certificate files cannot be used, and the old ones stay in use: {why}")
            });
            let about = format!("files of {}", files.ending.key);
            self.metrics.remarks.note(&about, remark);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
