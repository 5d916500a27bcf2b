//! How commands behave with and without the node's secret in their environment.

use anyhow::{Result, ensure};
use fanfare_tests::cluster::{Cluster, Setup};
use fanfare_tests::operator::CommandOutput;

use super::closed;
use crate::support::{SECRET, command, run_to_end};

async fn fanfare(args: &[&str], env: &[(&str, &str)]) -> Result<CommandOutput> {
    run_to_end(command(args)?.env_clear().envs(env.iter().copied())).await
}

async fn list_keys(cluster: &Cluster, secret: &str) -> Result<CommandOutput> {
    let grpc = format!("http://{}", cluster.node(0).grpc);
    let env = [("FANFARE_GRPC", &*grpc), ("FANFARE_AUTH__SECRET", secret)];
    fanfare(&["token", "key", "list"], &env).await
}

#[test]
fn an_administrators_command_signs_its_own_token_with_the_nodes_secret() -> Result<()> {
    closed(1, async |cluster| {
        for (secret, exit_code) in [(SECRET, 0), (&"x".repeat(32), 4), ("", 4)] {
            list_keys(cluster, secret).await?.exits(exit_code)?;
        }
        Ok(())
    })
}

#[test]
fn an_open_node_without_a_key_is_not_sent_a_token() -> Result<()> {
    Cluster::run_with(Setup::of(1), async |cluster| {
        list_keys(cluster, SECRET).await?.done()?;
        Ok(())
    })
}

#[tokio::test]
async fn token_issue_fails_without_a_secret_unless_the_token_can_be_for_dev() -> Result<()> {
    for variable in [
        ("FANFARE_AUTH__SECRET", ""),
        ("FANFARE_NAME", "n1"),
        ("FANFARE_URL", "https://push.example:443"),
    ] {
        let output = fanfare(&["token", "issue", "anna"], &[variable]).await?;
        let names_it = output.stderr.contains(variable.0);
        let failed = output.code == Some(2) && output.stdout.is_empty();
        ensure!(failed && names_it, "{output:?}");
        fanfare(&["token", "issue", "anna", "--dev"], &[variable])
            .await?
            .done()?;
    }
    fanfare(&["token", "issue", "anna"], &[]).await?.done()?;
    Ok(())
}
