//! curl as a client of a node that terminates TLS itself.

use std::process::Command;

use anyhow::{Result, ensure};
use fanfare_tests::certificates::Certificates;
use fanfare_tests::operator::run_with_timeout;
use fanfare_tests::process::Process;

use crate::support::{TIMEOUT, in_temp_dir};

#[test]
fn curl_speaks_http_2_over_tls() -> Result<()> {
    in_temp_dir(async |dir| {
        let certificates = Certificates::make(&dir.join("certs"), &["n1"])?;
        let mut node = Process::alone(dir)?;
        node.envs(certificates.port("EDGE", "n1"));
        node.start_ready().await?;
        let edge = &node.node.edge;
        let mut curl = Command::new("curl");
        curl.args(["-sS", "--http2", "--noproxy", "*", "-d", "hello"]);
        curl.args(["-w", " %{http_version} %{http_code}", "--cacert"]);
        curl.arg(certificates.ca());
        curl.arg(format!("https://{edge}/v1/publish?topic=news&timeout=30"));
        let output = run_with_timeout(curl, "curl", TIMEOUT).await?.done()?;
        ensure!(output.stdout.ends_with(" 2 200"), "{output}");
        Ok(())
    })
}
