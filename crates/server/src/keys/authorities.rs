//! Reads the certificate authorities that a node trusts when it connects to other systems.

use std::sync::Arc;

use fanfare_host::{Connector, Disk, TlsConnector};

use super::{InvalidKey, read_pem_file};
use crate::config::Outbound;

const ADVICE: &str =
    "in `outbound.ca_file`, because SSL_CERT_FILE would replace the public authorities";

/// Returns a connector that trusts the machine's authorities and those of `outbound.ca_file`.
pub fn outbound_tls(
    config: &Outbound,
    disk: &dyn Disk,
    connector: Arc<dyn Connector>,
) -> Result<TlsConnector, InvalidKey> {
    let path = &config.ca_file;
    let invalid = |why: String| InvalidKey::in_file("outbound.ca_file", path, why);
    let tls = if path.as_os_str().is_empty() {
        TlsConnector::new(connector)
    } else {
        let pem = read_pem_file(disk, path).map_err(invalid)?;
        TlsConnector::also_trusting(connector, &pem).map_err(|why| invalid(why.to_string()))?
    };
    Ok(tls.with_advice(ADVICE))
}
