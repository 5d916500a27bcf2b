//! Connects through the proxy that `HTTPS_PROXY` names, unless `NO_PROXY` excludes the host. The
//! proxy only relays a tunnel (CONNECT), so TLS still ends at the server.

use std::io;
use std::sync::Arc;

use fanfare_host::{Connector, Stream, TlsConnector};
use futures_util::future::{BoxFuture, FutureExt as _};
use http::Uri;
use hyper_util::client::legacy::connect::proxy::Tunnel;
use hyper_util::client::proxy::matcher::{Intercept, Matcher};
use hyper_util::rt::TokioIo;
use tower::{ServiceExt as _, service_fn};

/// Returns a connector with the trust of `direct`, which uses the proxy of the environment.
pub fn through_proxy(direct: &TlsConnector) -> TlsConnector {
    direct.over(Arc::new(Proxied::new(direct.clone(), Matcher::from_env())))
}

/// A connector for `HOST:PORT` that uses a proxy where the rules ask for one.
pub(super) struct Proxied {
    /// Connects to the proxy, which may itself use TLS, and to hosts that need no proxy.
    direct: TlsConnector,
    rules: Matcher,
}

impl Proxied {
    pub(super) fn new(direct: TlsConnector, rules: Matcher) -> Self {
        Self { direct, rules }
    }

    /// Returns the proxy for a target, and the address at which `direct` reaches it. SOCKS proxies
    /// are ignored.
    fn proxy_for(&self, target: &Uri) -> Option<(Intercept, String)> {
        let proxy = self.rules.intercept(target)?;
        let (host, port) = (proxy.uri().host()?, proxy.uri().port_u16());
        let address = match proxy.uri().scheme_str()? {
            "http" => format!("{host}:{}", port.unwrap_or(80)),
            "https" => format!("https://{host}:{}", port.unwrap_or(443)),
            _ => return None,
        };
        Some((proxy, address))
    }
}

impl Connector for Proxied {
    fn connect(&self, address: &str) -> BoxFuture<'static, io::Result<Stream>> {
        let target = format!("https://{address}").parse::<Uri>().ok();
        let proxy = target.as_ref().and_then(|target| self.proxy_for(target));
        let (Some(target), Some((proxy, proxy_address))) = (target, proxy) else {
            return self.direct.connect(address);
        };
        let (direct, to_proxy) = (self.direct.clone(), proxy_address.clone());
        let connect = service_fn(move |_: Uri| {
            let connecting = direct.connect(&to_proxy);
            connecting.map(|connected| connected.map(TokioIo::new))
        });
        let mut tunnel = Tunnel::new(proxy.uri().clone(), connect);
        if let Some(credentials) = proxy.basic_auth() {
            tunnel = tunnel.with_auth(credentials.clone());
        }
        let opening = tunnel.oneshot(target).map(move |opened| {
            opened.map(TokioIo::into_inner).map_err(|why| {
                let why = anyhow::Error::new(why);
                io::Error::other(format!(
                    "the proxy at {proxy_address} (HTTPS_PROXY; NO_PROXY lists exceptions): {why:#}"
                ))
            })
        });
        opening.boxed()
    }
}
