//! Sends the requests of `object_store` over HTTP/1.1, with the TLS of the other commands.

use std::error::Error;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use fanfare_client::Machine;
use fanfare_host::{Connector, TcpConnector, TlsConnector, within};
use http::header::{HOST, HeaderValue, USER_AGENT};
use http::{Response, Uri};
use http_body_util::{BodyExt as _, Limited};
use hyper::body::Incoming;
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper_util::rt::TokioIo;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpRequestBody,
    HttpResponse, HttpService,
};
use object_store::{ClientConfigKey, ClientOptions};
use parking_lot::Mutex;
use url::{Position, Url};

use super::refusals::{STATUS, is_full};
use super::settings::is_on;
use crate::output;

const AGENT: HeaderValue = HeaderValue::from_static(concat!("fanfare/", env!("CARGO_PKG_VERSION")));
/// A request gets time to send its body at this many bytes a second, in addition to its timeout.
const MIN_UPLOAD_RATE: u64 = 128 << 10;
/// The maximum size of a response. Files are read in smaller ranges.
const MAX_RESPONSE: usize = 16 << 20;
/// How often a server that keeps failing is reported, so that a wrong address does not look like work.
const NOTE_EVERY: Duration = Duration::from_secs(10);

type Sender = SendRequest<HttpRequestBody>;

/// Opens the connections to S3, and to the services that issue its credentials.
#[derive(Clone)]
pub struct Transport {
    /// Its connector is for cleartext, which never goes through a proxy.
    pub machine: Machine,
    pub tls: Arc<dyn Connector>,
}

impl Transport {
    pub fn new(machine: &Machine) -> Self {
        // `--ca` is for the nodes, and usually names the cluster's own authority.
        let direct = TlsConnector::new(Arc::new(TcpConnector)).with_advice("in SSL_CERT_FILE");
        Self {
            machine: machine.clone(),
            tls: Arc::new(fanfare_server::keys::through_proxy(&direct)),
        }
    }
}

impl fmt::Debug for Transport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Transport").finish_non_exhaustive()
    }
}

impl HttpConnector for Transport {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let time = |key: ClientConfigKey| {
            let text = options.get_config_value(&key).unwrap_or_default();
            fanfare_server::duration::parse(&text).map_err(|why| object_store::Error::Generic {
                store: "S3",
                source: format!("AWS_{}: {why}", key.as_ref().to_uppercase()).into(),
            })
        };
        Ok(HttpClient::new(Pool {
            transport: self.clone(),
            allows_cleartext: is_on(options.get_config_value(&ClientConfigKey::AllowHttp)),
            connect_timeout: time(ClientConfigKey::ConnectTimeout)?,
            timeout: time(ClientConfigKey::Timeout)?,
            idle: Mutex::default(),
            failing_since: Mutex::default(),
        }))
    }
}

#[derive(Debug)]
struct Pool {
    transport: Transport,
    allows_cleartext: bool,
    connect_timeout: Duration,
    /// The longest wait for a response, and for each part of its body.
    timeout: Duration,
    /// The connections with their addresses. There are no more than requests have run at once.
    idle: Mutex<Vec<(String, Sender)>>,
    /// When the current series of failures began, or was last reported.
    failing_since: Mutex<Option<Duration>>,
}

/// Returns an error after which `object_store` repeats the request. All of ours are safe to repeat.
fn transient(why: impl fmt::Display) -> HttpError {
    HttpError::new_boxed(HttpErrorKind::Request, why.to_string().into())
}

fn permanent(why: impl Into<Box<dyn Error + Send + Sync>>) -> HttpError {
    HttpError::new_boxed(HttpErrorKind::Unknown, why.into())
}

impl Pool {
    async fn send(&self, mut request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let (connector, address) = self.route(request.uri())?;
        to_origin_form(&mut request)?;
        let sending = Duration::from_secs(request.body().content_length() as u64 / MIN_UPLOAD_RATE);
        let mut sender = self.connected(connector, &address).await?;
        let response = self.in_time(sending, sender.send_request(request)).await?;
        let response = self.read(response.map_err(transient)?).await?;
        self.idle.lock().push((address, sender));
        Ok(response)
    }

    fn note_failure(&self, why: &dyn fmt::Display) {
        let (now, mut since) = (
            self.transport.machine.clock.now(),
            self.failing_since.lock(),
        );
        if now.saturating_sub(*since.get_or_insert(now)) >= NOTE_EVERY {
            *since = Some(now);
            output::note(&format!("waiting for S3: {why}"));
        }
    }

    /// Returns the connector for a URL, and the address in the form that it takes.
    fn route(&self, url: &Uri) -> Result<(&dyn Connector, String), HttpError> {
        let (host, port) = (url.host().unwrap_or_default(), url.port_u16());
        match url.scheme_str() {
            Some("https") => {
                let address = format!("https://{host}:{}", port.unwrap_or(443));
                Ok((&*self.transport.tls, address))
            }
            Some("http") if self.allows_cleartext => {
                let address = format!("{host}:{}", port.unwrap_or(80));
                Ok((&*self.transport.machine.connector, address))
            }
            Some(_) | None => Err(permanent(
                "the address has no TLS: use https://, or set AWS_ALLOW_HTTP=true",
            )),
        }
    }

    fn take_idle(&self, address: &str) -> Option<Sender> {
        let mut idle = self.idle.lock();
        let at = idle.iter().rposition(|(other, _)| other == address)?;
        Some(idle.remove(at).1)
    }

    async fn connected(
        &self,
        connector: &dyn Connector,
        address: &str,
    ) -> Result<Sender, HttpError> {
        let machine = &self.transport.machine;
        while let Some(mut sender) = self.take_idle(address) {
            // A server that responds before it has read the request can leave a connection busy.
            let ready = within(&*machine.clock, self.connect_timeout, sender.ready()).await;
            if matches!(ready, Some(Ok(()))) {
                return Ok(sender);
            }
        }
        let failed = |why: String| transient(format!("cannot connect to {address}: {why}"));
        let stream = within(
            &*machine.clock,
            self.connect_timeout,
            connector.connect(address),
        )
        .await;
        let stream = stream.ok_or_else(|| failed("it does not respond".to_owned()))?;
        let stream = stream.map_err(|why| failed(why.to_string()))?;
        let (sender, connection) = handshake(TokioIo::new(stream)).await.map_err(transient)?;
        // The request that is under way reports the error of a connection.
        machine.tasks.spawn(async move { drop(connection.await) });
        Ok(sender)
    }

    async fn in_time<T>(
        &self,
        extra: Duration,
        step: impl Future<Output = T>,
    ) -> Result<T, HttpError> {
        let clock = &*self.transport.machine.clock;
        let done = within(clock, self.timeout.saturating_add(extra), step).await;
        done.ok_or_else(|| transient("the server did not respond in time"))
    }

    /// Reads a whole response, so that one which is cut off fails its request, and is repeated.
    async fn read(&self, response: Response<Incoming>) -> Result<HttpResponse, HttpError> {
        let (head, body) = response.into_parts();
        let (mut body, mut bytes) = (Limited::new(body, MAX_RESPONSE), Vec::new());
        while let Some(frame) = self.in_time(Duration::ZERO, body.frame()).await? {
            if let Ok(data) = frame.map_err(transient)?.into_data() {
                bytes.extend_from_slice(&data);
            }
        }
        if head.status.is_server_error() {
            let response = format!("{}: {}", head.status, String::from_utf8_lossy(&bytes));
            // Waiting makes no room.
            if is_full(&response) {
                return Err(permanent(format!("{STATUS}{response}")));
            }
        }
        Ok(Response::from_parts(head, bytes.into()))
    }
}

/// Moves the host of a request from its URL to a header, as HTTP/1.1 requires.
pub fn to_origin_form(request: &mut HttpRequest) -> Result<(), HttpError> {
    let uri = request.uri().clone();
    // The signature covers the host in this normal form, which has no default port.
    let url = Url::parse(&uri.to_string()).map_err(permanent)?;
    let host = HeaderValue::from_str(&url[Position::BeforeHost..Position::AfterPort]);
    let path = uri.path_and_query().map_or("/", |path| path.as_str());
    *request.uri_mut() = path.parse::<Uri>().map_err(permanent)?;
    let headers = request.headers_mut();
    headers.insert(HOST, host.map_err(permanent)?);
    headers.entry(USER_AGENT).or_insert(AGENT);
    Ok(())
}

#[async_trait]
impl HttpService for Pool {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let sent = self.send(request).await;
        match &sent {
            Err(error) => self.note_failure(error),
            Ok(response) if response.status().is_server_error() => {
                self.note_failure(&response.status())
            }
            Ok(_) => *self.failing_since.lock() = None,
        }
        sent
    }
}
