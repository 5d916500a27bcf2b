//! The commands accept text in the encodings that editors and shells save.

use std::fs::{self, File};
use std::path::Path;
use std::process::Output;

use anyhow::{Context as _, Result, ensure};
use fanfare_tests::cluster::Cluster;
use fanfare_tests::wire::http;
use fanfare_tests::wire::session::Node;

use crate::commands::running::{Running, fanfare, piped, text};

/// Encodes text as UTF-16 with a byte order mark, as PowerShell does.
fn wide(text: &str) -> Vec<u8> {
    let marked = format!("\u{feff}{text}");
    marked.encode_utf16().flat_map(u16::to_le_bytes).collect()
}

async fn publish(node: &Node, topic: &str, path: &Path, lines: &[u8]) -> Result<Output> {
    fs::write(path, lines)?;
    let mut command = fanfare(node, &["pub", topic, "-"])?;
    command.stdin(File::open(path)?);
    Running::start(&mut command)?.output().await
}

#[test]
fn files_in_other_encodings_are_read_or_rejected_with_the_cause() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let node = cluster.node(0);
        let dir = tempfile::tempdir()?;
        let path = dir.path().join("saved.txt");
        let output = publish(node, "wide", &path, &wide("grüße\r\nzwei\r\n")).await?;
        ensure!(output.status.success(), "{output:?}");
        let page = http::get(&node.edge, "/v1/poll?topic=wide&from=earliest")
            .await?
            .text();
        for data in ["\"data\":\"grüße\"", "\"data\":\"zwei\""] {
            ensure!(page.contains(data), "{page}");
        }
        let output = publish(node, "old", &path, b"eins\ngr\xfc\xdfe\n").await?;
        let error_text = text(&output.stderr);
        ensure!(
            error_text.contains("line 2 has the byte 0xFC"),
            "{error_text}"
        );

        fs::write(&path, wide("name = \"n1\"\n"))?;
        let path = path.to_str().context("a path")?;
        let printed = piped(node, &["config", "print", path, "--no-env", "--set"]).await?;
        ensure!(text(&printed.stdout).contains("\"n1\""), "{printed:?}");
        Ok(())
    })
}
