//! The commands accept text in the encodings that editors and shells save.

use std::fs::{self, File};
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use fanfare_tests::cluster::Cluster;
use fanfare_tests::operator::CommandOutput;
use fanfare_tests::wire::http;
use fanfare_tests::wire::session::Node;

use crate::support::{contains, fanfare, piped, run_to_end};

/// Encodes text as UTF-16 with a byte order mark, as PowerShell does.
fn wide(text: &str) -> Vec<u8> {
    let marked = format!("\u{feff}{text}");
    marked.encode_utf16().flat_map(u16::to_le_bytes).collect()
}

async fn publish(node: &Node, topic: &str, path: &Path, lines: &[u8]) -> Result<CommandOutput> {
    fs::write(path, lines)?;
    let mut command = fanfare(node, &["pub", topic, "-"])?;
    run_to_end(command.stdin(File::open(path)?)).await
}

#[test]
fn files_in_other_encodings_are_read_or_rejected_with_the_cause() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let node = cluster.node(0);
        let dir = tempfile::tempdir()?;
        let path = dir.path().join("saved.txt");
        publish(node, "wide", &path, &wide("grüße\r\nzwei\r\n"))
            .await?
            .done()?;
        let page = http::get(&node.edge, "/v1/poll?topic=wide&from=earliest").await?;
        contains(&page.text(), &["\"data\":\"grüße\"", "\"data\":\"zwei\""])?;
        let output = publish(node, "old", &path, b"eins\ngr\xfc\xdfe\n").await?;
        contains(&output.stderr, &["line 2 has the byte 0xFC"])?;

        fs::write(&path, wide("name = \"n1\"\n"))?;
        let path = path.to_str().context("a path")?;
        let printed = piped(node, &["config", "print", path, "--no-env", "--set"]).await?;
        ensure!(printed.stdout.contains("\"n1\""), "{printed:?}");
        Ok(())
    })
}
