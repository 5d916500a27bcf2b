//! Tests mutual TLS over real sockets with valid and invalid certificates.

use rcgen::{
    CertificateParams, ExtendedKeyUsagePurpose as Usage, IsCa, Issuer, KeyPair, date_time_ymd,
};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::*;
use crate::clock::RealClock;
use crate::net::{Listener as _, TcpConnector, TcpListener};
use crate::simulated::ManualClock;

const ALL: &str = "prod.example";
const BOTH: [Usage; 2] = [Usage::ServerAuth, Usage::ClientAuth];

fn clock() -> Arc<dyn Clock> {
    Arc::new(RealClock::new())
}

struct Authority {
    pem: String,
    issuer: Issuer<'static, KeyPair>,
}

impl Authority {
    fn new() -> Self {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
        let key = KeyPair::generate().unwrap();
        let pem = params.self_signed(&key).unwrap().pem();
        let issuer = Issuer::new(params, key);
        Self { pem, issuer }
    }

    fn sign(&self, names: &[&str], usages: &[Usage], until: i32) -> Certificate {
        let names: Vec<String> = names.iter().map(ToString::to_string).collect();
        let mut params = CertificateParams::new(names).unwrap();
        params.extended_key_usages = usages.to_vec();
        params.not_after = date_time_ymd(until, 1, 1);
        let key = KeyPair::generate().unwrap();
        let chain = params.signed_by(&key, &self.issuer).unwrap().pem();
        Certificate::read(&chain, &key.serialize_pem()).unwrap()
    }

    fn credentials(&self, own: &str) -> Credentials {
        let certificate = self.sign(&[ALL, own], &BOTH, 3000);
        Credentials::new(certificate, &self.pem, (ALL, own), clock()).unwrap()
    }
}

/// Starts a server that replies to each accepted client with its authenticated name.
async fn start_name_server(own: &Credentials, cleartext: Option<Arc<Cleartext>>) -> String {
    let secured = TlsAcceptor::mutual(own, cleartext).unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let tasks = tokio_util::task::TaskTracker::new();
    tasks.spawn(async move {
        loop {
            let (stream, from) = listener.accept().await.unwrap();
            let mut stream = secured.over(&stream, from);
            let mut request = [0];
            if stream.read_exact(&mut request).await.is_ok() {
                let shown = stream.socket().peer_certificate();
                let is = shown.is_some_and(|shown| shown.is_for("n1.prod.example"));
                stream.write_all(&[u8::from(is)]).await.ok();
            }
        }
    });
    address
}

fn connector(own: &Credentials, cleartext: bool) -> MutualConnector {
    MutualConnector::new(Arc::new(TcpConnector), own, cleartext).unwrap()
}

async fn greeted(stream: io::Result<Stream>) -> io::Result<u8> {
    let mut stream = stream?;
    stream.write_all(b"?").await?;
    stream.read_u8().await
}

#[tokio::test]
async fn a_certificate_from_the_ca_with_the_common_name_is_accepted() {
    let ca = Authority::new();
    let address = start_name_server(&ca.credentials("n2.prod.example"), None).await;
    for (own, is) in [("n1.prod.example", 1), ("n2.prod.example", 0)] {
        let connector = connector(&ca.credentials(own), false);
        let stream = connector.connect(&address).await;
        assert_eq!(greeted(stream).await.unwrap(), is, "{own}");
    }
}

#[tokio::test]
async fn other_certificates_are_rejected() {
    let ca = Authority::new();
    let address = start_name_server(&ca.credentials("n1.prod.example"), None).await;
    let names = [ALL, "n1.prod.example"];
    let shown = async |certificate: Option<Certificate>| {
        let builder = ClientConfig::builder_with_provider(provider());
        let builder = builder.with_safe_default_protocol_versions().unwrap();
        let builder = builder.with_root_certificates(roots(&ca.pem).unwrap());
        let config = match certificate {
            Some(own) => builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(own.0))),
            None => builder.with_no_client_auth(),
        };
        let stream = TcpConnector.connect(&address).await.unwrap();
        let name = ServerName::try_from(ALL).unwrap();
        greeted(begin(&stream, Arc::new(config), name).await).await
    };
    assert_eq!(shown(Some(ca.sign(&names, &BOTH, 3000))).await.unwrap(), 1);
    let refused = [
        ("none", None),
        (
            "a stranger's",
            Some(Authority::new().sign(&names, &BOTH, 3000)),
        ),
        ("an expired one", Some(ca.sign(&names, &BOTH, 2020))),
        (
            "one for servers alone",
            Some(ca.sign(&names, &[Usage::ServerAuth], 3000)),
        ),
        (
            "of another cluster",
            Some(ca.sign(&["staging.example"], &BOTH, 3000)),
        ),
    ];
    for (what, certificate) in refused {
        let greeted = shown(certificate).await;
        assert!(greeted.is_err(), "{what}: {greeted:?}");
    }
    let plain = greeted(TcpConnector.connect(&address).await).await;
    // The client receives the HTTP error that asks for TLS.
    assert_eq!(plain.unwrap(), b'H');
}

#[tokio::test]
async fn tls_and_plaintext_are_both_accepted_during_a_migration() {
    let ca = Authority::new();
    let own = ca.credentials("n1.prod.example");
    let connector = connector(&own, true);
    // This server stands in for an older version without TLS.
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let old = listener.local_addr().unwrap().to_string();
    let older = async {
        loop {
            let (mut stream, _) = listener.accept().await.unwrap();
            if stream.read_u8().await.unwrap() == b'?' {
                return stream.write_all(b"!").await.unwrap();
            }
        }
    };
    let client = async { greeted(connector.connect(&old).await).await.unwrap() };
    assert_eq!(tokio::join!(client, older).0, b'!');
    let count = Arc::new(Cleartext::default());
    let address = start_name_server(&own, Some(count)).await;
    let proven = greeted(connector.connect(&address).await).await;
    assert_eq!(proven.unwrap(), 1);
    let unproven = greeted(TcpConnector.connect(&address).await).await;
    assert_eq!(unproven.unwrap(), 0);
}

#[test]
fn credentials_that_peers_would_refuse_are_refused_locally() {
    let ca = Authority::new();
    let why = |certificate, pem: &str| {
        let made = Credentials::new(certificate, pem, (ALL, "n1.prod.example"), clock());
        made.unwrap_err().to_string()
    };
    let names = [ALL, "n1.prod.example"];
    for certificate in [
        ca.sign(&[ALL, "n2.prod.example"], &BOTH, 3000),
        ca.sign(&names, &[Usage::ServerAuth], 3000),
        ca.sign(&names, &BOTH, 2020),
    ] {
        assert!(why(certificate, &ca.pem).contains("other nodes would refuse it"));
    }
    let other = Authority::new().pem;
    assert!(why(ca.sign(&names, &BOTH, 3000), &other).contains("refuse"));
}

#[tokio::test]
async fn certificate_expiry_uses_the_clock_of_the_verifier() {
    let ca = Authority::new();
    let names = [ALL, "n1.prod.example"];
    let certificate = ca.sign(&names, &BOTH, 2040);
    let ends = certificate.peer_certificate().unwrap().ends().unwrap();
    // 2040-01-01.
    assert_eq!(ends, Duration::from_secs(2_208_988_800));
    let clock = Arc::new(ManualClock::default());
    clock.advance(ends - Duration::from_secs(1));
    let own = Credentials::new(
        certificate,
        &ca.pem,
        (ALL, names[1]),
        Arc::clone(&clock) as _,
    );
    let own = own.unwrap();
    let address = start_name_server(&own, None).await;
    let connector = connector(&own, false);
    assert_eq!(greeted(connector.connect(&address).await).await.unwrap(), 1);
    clock.advance(Duration::from_secs(2));
    let why = connector.connect(&address).await.map(drop).unwrap_err();
    assert!(why.to_string().contains("expired"), "{why}");
}
