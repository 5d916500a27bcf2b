//! Runs the commands at the start of docs/security.md verbatim, on local ports.

use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use fanfare_tests::operator::run_with_timeout;
use fanfare_tests::port::free_address;
use fanfare_tests::process::binary;

use crate::support::{TIMEOUT, contains};

const PAGE: &str = include_str!("../../../docs/security.md");

#[tokio::test]
async fn a_topic_is_secured_as_the_page_says() -> Result<()> {
    let typed = PAGE.split("```sh\n").nth(1);
    let typed = typed.and_then(|rest| rest.split("```").next());
    let typed = typed.context("the page begins with commands")?;
    let dir = tempfile::tempdir()?;
    let (edge, grpc) = (free_address()?, free_address()?);
    let (peer, ops) = (free_address()?, free_address()?);
    let typed = typed.replace("localhost:8080", &edge);
    // The script stops its background jobs and checks that an anonymous request is rejected. It has
    // a fallback because openssl may not be installed.
    let script = format!(
        "set -e\ntrap 'kill $(jobs -p); wait' EXIT\n\
         openssl() {{ command openssl \"$@\" 2>/dev/null || printf '%064d' 7; }}\n{typed}\necho\n\
         curl -s -o stranger -w '%{{http_code}}' 'http://{edge}/v1/poll?topic=user.anna.inbox'\n"
    );
    let binary = binary()?;
    let tools = binary.parent().context("a binary has a directory")?;
    let path = std::env::join_paths(std::iter::once(tools.to_owned()).chain(
        std::env::split_paths(&std::env::var_os("PATH").unwrap_or_default()),
    ))?;
    let mut shell = Command::new("bash");
    shell
        .arg("-c")
        .arg(&script)
        .current_dir(dir.path())
        .env("PATH", path);
    let addresses = [
        ("EDGE", &edge),
        ("GRPC", &grpc),
        ("PEER", &peer),
        ("OPS", &ops),
    ];
    for (name, address) in addresses {
        shell.env(format!("FANFARE_{name}__LISTEN"), address);
    }
    shell.env("FANFARE_GRPC", format!("http://{grpc}"));
    shell.env("FANFARE_URL", format!("http://{edge}"));
    shell.env("FANFARE_OPS", format!("http://{ops}"));
    let output = run_with_timeout(shell, "docs/security.md", TIMEOUT)
        .await?
        .done()?;
    ensure!(output.stdout.ends_with("401"), "{output}");
    contains(&output.stdout, &[r#""data":"hello""#])
}
