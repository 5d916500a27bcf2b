//! Wrong usage of the binary. Because this package has an integration test, `cargo test --workspace`
//! builds `fanfare` before any test runs, and no compiler runs during the tests that need it.

use std::net::TcpListener;
use std::process::Command;

use anyhow::{Result, ensure};

#[test]
fn wrong_usage_gives_exit_code_2() -> Result<()> {
    let unused = TcpListener::bind("127.0.0.1:0")?.local_addr()?;
    let url = format!("http://{unused}");
    for flag in [
        "--payload=8",
        "--rate=0",
        "--transport=pigeon",
        "--prefix=a b",
    ] {
        let mut command = Command::new(env!("CARGO_BIN_EXE_fanfare"));
        command.args(["bench", flag, "--url", &url, "--grpc", &url]);
        let output = command.env_remove("FANFARE_TOKEN").output()?;
        ensure!(output.status.code() == Some(2), "{flag}: {output:?}");
    }
    Ok(())
}
