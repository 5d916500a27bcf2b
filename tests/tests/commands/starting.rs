//! Commands wait for a node that is still starting, and report that they are waiting.

use anyhow::{Result, ensure};
use fanfare_tests::process::Processes;
use fanfare_tests::wait;
use fanfare_tests::wire::http;

use crate::support::{Running, TIMEOUT, contains, fanfare, in_temp_dir, succeeds};

#[test]
fn a_change_and_a_message_wait_for_a_node_that_is_starting() -> Result<()> {
    in_temp_dir(async |dir| {
        let cluster = Processes::prepared(1, dir, |_| {})?;
        let node = &cluster.nodes[0].node;
        wait::until("a connection to the port", TIMEOUT, || {
            http::get(&node.edge, "/")
        })
        .await?;
        let set = fanfare(node, &["topic", "set", "prices.>", "--retain-count=5"])?;
        let (set, mut terminal) = Running::in_terminal(set)?;
        let publish = fanfare(node, &["pub", "prices.eur", "1.08"])?;
        let (publish, _shown) = Running::in_terminal(publish)?;
        terminal
            .wait_for("not_ready: this node is starting", 1)
            .await?;
        cluster.init(2).await?;
        let set = set.output().await?;
        ensure!(set.code == Some(0), "{}", terminal.all().await);
        publish.output().await?.done()?;
        contains(&succeeds(node, &["topic", "rules"]).await?, &["prices.>"])
    })
}
