//! A running node renews its certificates from their files.

use std::fs;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use fanfare_host::{Connector as _, TcpConnector, TlsConnector};
use fanfare_tests::certificates::Certificates;
use fanfare_tests::process::Process;
use fanfare_tests::wait::until_every;

use crate::support::in_temp_dir;

/// Long enough for a certificate reload, which happens every minute.
const RELOAD_LIMIT: Duration = Duration::from_secs(150);

/// Each probe is a TLS handshake, which is expensive in an unoptimized build.
const PROBE_INTERVAL: Duration = Duration::from_millis(500);

#[test]
fn s66_certificates_are_renewed_by_their_files_and_broken_ones_change_nothing() -> Result<()> {
    in_temp_dir(async |dir| {
        let old = Certificates::make(&dir.join("certs"), &["n1"])?;
        let new = Certificates::make(&dir.join("renewed"), &["n1"])?;
        // The gRPC port has its own certificate files.
        let own = Certificates::make(&dir.join("grpc"), &["n1"])?;
        let mut node = Process::alone(dir)?;
        node.envs(old.port("EDGE", "n1"));
        node.envs(own.port("GRPC", "n1"));
        node.start_ready().await?;
        let trusts = async |certificates: &Certificates, at: &str| {
            let ca = fs::read_to_string(certificates.ca())?;
            let connector = TlsConnector::trusting(Arc::new(TcpConnector), &ca)?;
            connector.connect(&format!("https://{at}")).await?;
            Ok::<_, anyhow::Error>(())
        };
        trusts(&old, &node.node.edge).await?;
        fs::copy(new.key("n1"), old.key("n1"))?;
        fs::copy(new.cert("n1"), old.cert("n1"))?;
        fs::write(own.key("n1"), "")?;
        until_every("the new certificate", RELOAD_LIMIT, PROBE_INTERVAL, || {
            trusts(&new, &node.node.edge)
        })
        .await?;
        node.wait_for_log(&["`grpc.tls`", "the old one stays"])
            .await?;
        trusts(&own, &node.node.grpc).await
    })
}
