//! The current binary restores the snapshots that older releases have taken, and continues from their
//! clients' cursors. `.ci/stored` records the snapshot of a release.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::slice::from_ref;

use anyhow::{Context as _, Result, ensure};
use fanfare_tests::operator;
use fanfare_tests::process::Processes;
use fanfare_tests::wire::http;
use fanfare_tests::wire::session::Node;
use serde_json::{Map, Value};

use super::stored::{BASELINE, STORED, items, verify_hook_and_devices, verify_values_and_ends};
use crate::support::TIMEOUT;

const FIRST_WITH_SNAPSHOTS: &str = "level-11";

#[tokio::test]
async fn snapshots_of_earlier_releases_are_restored() -> Result<()> {
    let names = BASELINE.lines().filter_map(|line| line.split(' ').next());
    let releases = Vec::from_iter(names.skip_while(|name| *name != FIRST_WITH_SNAPSHOTS));
    ensure!(!releases.is_empty(), "no release has snapshots");
    for release in releases {
        Box::pin(restores(release)).await.context(release)?;
    }
    Ok(())
}

async fn restores(release: &str) -> Result<()> {
    let packed = Path::new(STORED).join(format!("{release}.snapshots.tar.gz"));
    ensure!(packed.exists(), "record its snapshot with .ci/stored");
    let dir = tempfile::tempdir()?;
    let mut tar = Command::new("tar");
    tar.arg("-xzf").arg(&packed).arg("-C").arg(dir.path());
    ensure!(tar.status().context("running tar")?.success(), "tar failed");

    let cluster = Processes::prepared(1, dir.path(), |_| {})?;
    let Node { edge, grpc } = &cluster.nodes[0].node;
    let repository = dir.path().join("snapshots").display().to_string();
    let ops = format!("--ops=http://{}", cluster.nodes[0].ops);
    let commands: [&[&str]; 3] = [
        &["snapshot", "verify", &repository],
        &["snapshot", "restore", &repository, &ops, "--wait=2m"],
        &["cluster", "resume", "--yes"],
    ];
    for args in commands {
        let output = operator::fanfare(args, from_ref(grpc), TIMEOUT).await?;
        output.done()?;
    }
    cluster.ready().await?;
    verify_hook_and_devices(grpc, 5).await?;
    verify_values_and_ends(&cluster.nodes[0].node).await?;

    let recorded = fs::read(Path::new(STORED).join(format!("{release}.json")))?;
    let recorded: Map<String, Value> = serde_json::from_slice(&recorded)?;
    for (topic, recorded) in &recorded {
        verify_topic(edge, topic, recorded).await?;
    }
    Ok(())
}

/// Verifies the recorded items, and that the recorded cursor leads to one gap and a new message.
async fn verify_topic(edge: &str, topic: &str, recorded: &Value) -> Result<()> {
    let path = format!("/v1/poll?topic={topic}&from=earliest");
    let now = http::get(edge, &path).await?.json()?;
    let (now, then) = (items(&now)?, items(recorded)?);
    ensure!(now.len() == then.len(), "{topic} has {now:?}, not {then:?}");
    for (now, then) in now.iter().zip(then) {
        // A later release may add members.
        for (name, value) in then.as_object().context("an item")? {
            let is_kept = if ["position", "from", "to"].contains(&name.as_str()) {
                offset(&now[name])? == offset(value)?
            } else {
                now[name] == *value
            };
            ensure!(is_kept, "{topic} has {now}, not {then}");
        }
    }

    http::publish(edge, topic, "restored").await?;
    let next = recorded["next"].as_str().context("a cursor")?;
    let found = http::get(edge, next).await?.json()?;
    let continues = matches!(
        items(&found)?.as_slice(),
        [gap, message] if gap["reason"] == "data_loss" && message["data"] == "restored"
    );
    ensure!(continues, "{topic} from its cursor: {found}");
    Ok(())
}

fn offset(position: &Value) -> Result<&str> {
    let parts = position.as_str().and_then(|text| text.split_once('-'));
    Ok(parts.context("a position")?.1)
}
