//! The current binary opens the data directories of older releases, returns everything that their
//! clients read, and accepts their cursors. `.ci/stored` records the data of a release.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use fanfare_tests::process::Processes;
use fanfare_tests::wire::http;
use serde_json::Value;

const STORED: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/cluster/stored");
const BASELINE: &str = include_str!("../../../.ci/baseline");

#[tokio::test]
async fn data_stored_by_earlier_releases_is_readable() -> Result<()> {
    for release in BASELINE.lines().filter_map(|line| line.split(' ').next()) {
        let recorded = Path::new(STORED).join(format!("{release}.json")).exists();
        ensure!(recorded, "record the data of {release} with .ci/stored");
    }
    for entry in fs::read_dir(STORED)? {
        let expected = entry?.path();
        if expected.extension().is_some_and(|ending| ending == "json") {
            let packed = expected.with_extension("tar.gz");
            let opened = opens(&packed, &fs::read(&expected)?).await;
            opened.with_context(|| packed.display().to_string())?;
        }
    }
    Ok(())
}

async fn opens(packed: &Path, expected: &[u8]) -> Result<()> {
    let dir = tempfile::tempdir()?;
    let mut tar = Command::new("tar");
    tar.arg("-xzf").arg(packed).arg("-C").arg(dir.path());
    ensure!(tar.status().context("running tar")?.success(), "tar failed");
    let node = Processes::single(dir.path()).await?;
    let edge = &node.nodes[0].node.edge;
    let expected: Value = serde_json::from_slice(expected)?;
    for (topic, expected) in expected.as_object().context("topics by name")? {
        let path = format!("/v1/poll?topic={topic}&from=earliest");
        let now = http::get(edge, &path).await?.json()?;
        let (now, then) = (items(&now)?, items(expected)?);
        ensure!(now.len() == then.len(), "{topic} has {now:?}, not {then:?}");
        for (now, then) in now.iter().zip(then) {
            let then = then.as_object().context("a message")?;
            // A later release may add members.
            let same = then.iter().all(|(name, value)| now[name] == *value);
            ensure!(same, "{topic} has {now}, not {then:?}");
        }
        http::publish(edge, topic, "now").await?;
        let next = expected["next"].as_str().context("a cursor")?;
        let news = http::get(edge, next).await?.json()?;
        let news: Vec<&Value> = items(&news)?.iter().map(|item| &item["data"]).collect();
        ensure!(news == ["now"], "{topic} from its cursor: {news:?}");
    }
    Ok(())
}

fn items(response: &Value) -> Result<&Vec<Value>> {
    response["items"].as_array().context("items")
}
