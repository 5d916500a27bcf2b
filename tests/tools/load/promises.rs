//! Checks compatibility with an older release: its flags, settings, metrics and JSON members all
//! still exist, and its CLI works with the current nodes.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fanfare_tests::operator::{CommandOutput, run_with_timeout};
use fanfare_tests::process::Processes;
use fanfare_tests::wire::http;
use fanfare_tests::wire::session::TRANSPORTS;
use serde_json::Value;

/// A topic that is separate from those of the load.
const TOPIC: &str = "promises.kept";
/// Read-only commands that terminate, with their arguments.
const READ_COMMANDS: [&[&str]; 9] = [
    &["version"],
    &["errors"],
    &["config", "print", "--name=n", "--data=d", "--insecure-open"],
    &["cluster", "status"],
    &["cluster", "shards"],
    &["topic", "list"],
    &["topic", "rules"],
    &["topic", "show", TOPIC],
    &["top", "--count", "1"],
];

/// One release's command line, and the cluster that it talks to.
pub(super) struct Release<'a> {
    pub(super) binary: &'a Path,
    pub(super) cluster: &'a Processes,
    pub(super) limit: Duration,
}

/// Names that programs may use, each with what kind it is.
#[derive(Debug, Default)]
pub(super) struct PublicNames(BTreeSet<String>);

impl PublicNames {
    /// Returns the names that `newer` no longer has.
    pub(super) fn missing_from<'a>(&'a self, newer: &'a Self) -> Vec<&'a str> {
        self.0.difference(&newer.0).map(String::as_str).collect()
    }
}

impl Release<'_> {
    /// Collects the names that this release exposes on a running cluster.
    pub(super) async fn public_names(&self) -> Result<PublicNames> {
        self.done(&["pub", TOPIC, "looked at"]).await?;
        let mut all = BTreeSet::new();
        let mut commands: Vec<Vec<String>> = vec![Vec::new()];
        while let Some(command) = commands.pop() {
            let mut args: Vec<&str> = command.iter().map(String::as_str).collect();
            args.push("--help");
            let help = self.done(&args).await?.stdout;
            let name = command.join(" ");
            all.extend(flags(&help).map(|flag| format!("flag {flag} of `fanfare {name}`")));
            for sub in subcommands(&help) {
                commands.push(command.iter().cloned().chain([sub.to_owned()]).collect());
            }
            all.insert(format!("command `fanfare {name}`"));
        }
        for look in READ_COMMANDS {
            let words = look.iter().take_while(|arg| !arg.starts_with("--"));
            let command: Vec<&str> = words.copied().filter(|arg| *arg != TOPIC).collect();
            let command = command.join(" ");
            if all.contains(&format!("flag --json of `fanfare {command}`")) {
                let output = self.done(&[look, &["--json"]].concat()).await?.stdout;
                for value in serde_json::Deserializer::from_str(&output).into_iter::<Value>() {
                    let value = value.with_context(|| output.clone())?;
                    if let Some(key) = value["key"].as_str() {
                        all.insert(format!("setting {key}"));
                    }
                    let from = format!("member of `fanfare {command} --json`: ");
                    members(&value, &from, &mut all);
                }
            }
        }
        for node in self.cluster.running() {
            let metrics = http::get(&node.ops, "/metrics").await?.text();
            let types = metrics.lines().filter_map(|l| l.strip_prefix("# TYPE "));
            all.extend(types.map(|line| format!("metric {line}")));
        }
        Ok(PublicNames(all))
    }

    /// Uses this release's CLI to publish, read over every transport, and create and delete a
    /// topic.
    pub(super) async fn verify_cli(&self) -> Result<()> {
        self.done(&["topic", "create", "promises.made", "--retain-count", "5"])
            .await?;
        self.done(&["pub", "promises.made", "kept", "--event", "score"])
            .await?;
        for transport in TRANSPORTS.map(|transport| transport.to_string()) {
            let read = ["sub", "promises.made", "--from", "earliest", "--count", "1"];
            let output = self
                .done(&[&read[..], &["--json", "--transport", &transport]].concat())
                .await?;
            ensure!(output.stdout.contains("kept"), "{output}");
        }
        self.done(&["topic", "delete", "promises.made"]).await?;
        Ok(())
    }

    /// Deletes the topic, because the load's checker does not know its messages.
    pub(super) async fn clean_up(&self) -> Result<()> {
        self.done(&["topic", "delete", TOPIC]).await?;
        Ok(())
    }

    async fn done(&self, args: &[&str]) -> Result<CommandOutput> {
        let (mut edges, mut endpoints) = (Vec::new(), Vec::new());
        for process in self.cluster.running() {
            edges.push(format!("http://{}", process.node.edge));
            endpoints.push(format!("http://{}", process.node.grpc));
        }
        let mut command = Command::new(self.binary);
        command.args(args).env("FANFARE_CLUSTER", "tests");
        command.env("FANFARE_URL", edges.join(","));
        command.env("FANFARE_GRPC", endpoints.join(","));
        let shown = format!("{} {}", self.binary.display(), args.join(" "));
        run_with_timeout(command, &shown, self.limit).await?.done()
    }
}

/// Returns the lines of a help section that start an entry, without continuation lines.
fn rows(help: &str) -> impl Iterator<Item = &str> {
    let indented = |line: &&str| {
        let indent = line.len() - line.trim_start().len();
        (1..=6).contains(&indent)
    };
    let parts = help.lines().take_while(|line| !line.starts_with("Example"));
    parts.filter(indented).map(str::trim_start)
}

fn flags(help: &str) -> impl Iterator<Item = &str> {
    let heads = rows(help).filter(|row| row.starts_with('-'));
    let heads = heads.filter_map(|row| row.split("  ").next());
    heads
        .flat_map(|head| head.split([',', ' ', '=', '[']))
        .filter(|word| word.starts_with('-'))
}

fn subcommands(help: &str) -> impl Iterator<Item = &str> {
    let part = help.split("\nCommands:\n").nth(1).unwrap_or_default();
    let part = part.split("\n\n").next().unwrap_or_default();
    let aliases = part.split("[alias:").skip(1);
    let rows = part.lines().filter_map(|line| line.strip_prefix("  "));
    rows.filter(|row| !row.starts_with(' '))
        .filter_map(|row| row.split(' ').next())
        .filter(|name| *name != "help")
        .chain(
            aliases
                .filter_map(|rest| rest.split(']').next())
                .map(str::trim),
        )
}

/// Collects the paths of all members, ignoring array indices.
fn members(value: &Value, at: &str, all: &mut BTreeSet<String>) {
    match value {
        Value::Object(object) => {
            for (name, value) in object {
                let at = format!("{at}.{name}");
                members(value, &at, all);
                all.insert(at);
            }
        }
        Value::Array(array) => array.iter().for_each(|value| members(value, at, all)),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HELP: &str = "\
Do something

Usage: fanfare cluster [OPTIONS]

Commands:
  init    Make the cluster, and say
          when --it-is there
  status  Show it
  help    Print this message

Options:
      --url <URL>  Edges, see
                   --grpc
  -h, --help       Print help

Examples:
  fanfare cluster --nothing
";

    #[test]
    fn a_help_text_names_commands_and_flags() {
        assert_eq!(subcommands(HELP).collect::<Vec<_>>(), ["init", "status"]);
        assert_eq!(flags(HELP).collect::<Vec<_>>(), ["--url", "-h", "--help"]);
    }

    #[test]
    fn removed_names_are_reported() {
        let public_names = |json: &str| {
            let mut all = BTreeSet::new();
            members(&serde_json::from_str(json).unwrap(), "", &mut all);
            PublicNames(all)
        };
        let old = public_names(r#"{"nodes":[{"name":"n1"},{"id":1}]}"#);
        assert_eq!(
            old.missing_from(&public_names(r#"{"nodes":[{"id":1}]}"#)),
            [".nodes.name"]
        );
        let more = public_names(r#"{"nodes":[{"id":1,"name":"n1","more":2}]}"#);
        assert!(old.missing_from(&more).is_empty());
    }
}
