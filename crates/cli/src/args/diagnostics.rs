//! Arguments of the diagnostic and informational commands: `errors`, `config`, `doctor`,
//! `completions`, `man`, `health` and `verify`.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args as Group, Subcommand};

use super::{NodeFlags, Trust, duration};

/// Explain an error code and how to handle it.
#[derive(Debug, Group)]
#[command(after_help = "\
Examples:
  fanfare errors              # list all codes
  fanfare errors no_quorum
  fanfare errors 4501         # an HTTP status or a WebSocket close code
  fanfare errors --json

Nodes serve the same information at GET /v1/errors/CODE.")]
pub struct Errors {
    /// An error code such as `no_quorum`, or a status or close code such as 503 or 4501.
    pub code: Option<String>,
    /// Print JSON, one line per code.
    #[arg(long)]
    pub json: bool,
}

/// Check, print or import a node's configuration without starting the node.
#[derive(Debug, Group)]
pub struct Config {
    #[command(subcommand)]
    pub command: ConfigCommand,
}

#[derive(Debug, Subcommand)]
pub enum ConfigCommand {
    Check(ConfigCheck),
    Print(ConfigPrint),
    /// Convert the configuration of another server.
    #[command(subcommand)]
    Import(ConfigImport),
}

#[derive(Debug, Subcommand)]
pub enum ConfigImport {
    Centrifugo(ImportCentrifugo),
}

/// Convert a configuration of Centrifugo 4 to 6, and report what it cannot carry over.
#[derive(Debug, Group)]
#[command(after_help = "\
Examples:
  fanfare config import centrifugo config.json
  fanfare config import centrifugo config.yaml --out /etc/fanfare
  fanfare config import centrifugo config.json --env-file .env

It prints a node's configuration, followed by its rules file as comments. The output contains \
secrets. The report goes to standard error, and also stands at the top of the configuration. Read \
its restrictions before you let clients in.

Centrifugo's flags are not read, nor the variables of this shell.

Exit codes: 0 the file was converted, 2 it could not be read or has invalid values.")]
pub struct ImportCentrifugo {
    /// Centrifugo's configuration (JSON, YAML or TOML), Helm values, a Compose file or an env file.
    #[arg(required_unless_present = "env_file")]
    pub file: Option<PathBuf>,
    /// An env file or Compose file whose CENTRIFUGO_* variables override it. Can be repeated.
    #[arg(long, value_name = "FILE")]
    pub env_file: Vec<PathBuf>,
    /// Write fanfare.toml and rules.toml into this directory. No file is overwritten.
    #[arg(long, value_name = "DIR")]
    pub out: Option<PathBuf>,
    /// Centrifugo's major version: 4, 5 or 6. By default, the names of the options decide.
    #[arg(long, value_name = "VERSION", value_parser = clap::value_parser!(u8).range(4..=6))]
    pub from_version: Option<u8>,
    /// Print JSON: the configuration, the rules and the notes.
    #[arg(long)]
    pub json: bool,
}

/// Validate a node's configuration.
#[derive(Debug, Group)]
#[command(after_help = "\
Examples:
  fanfare config check /etc/fanfare/node.toml
  fanfare config check node.toml --no-env           # ignore the environment
  fanfare config check node.toml --insecure-open    # with flags for `serve`

The configuration is loaded as by `fanfare serve`: flags override environment variables, which \
override the file.

Exit codes: 0 the configuration is valid, 2 it has errors. Every error is listed with its \
location.")]
pub struct ConfigCheck {
    /// Configuration file (TOML).
    #[arg(required_unless_present = "config")]
    pub file: Option<PathBuf>,
    /// Alternative to the FILE argument, as in `fanfare serve`.
    #[arg(long, value_name = "FILE", conflicts_with = "file")]
    pub config: Option<PathBuf>,
    /// Ignore environment variables, such as FANFARE_EDGE__LISTEN.
    #[arg(long)]
    pub no_env: bool,
    /// Print JSON.
    #[arg(long)]
    pub json: bool,
    #[command(flatten)]
    pub flags: NodeFlags,
}

/// Print a node's effective configuration and the source of each value.
#[derive(Debug, Group)]
#[command(after_help = "\
Examples:
  fanfare config print                      # defaults and environment variables
  fanfare config print node.toml --set      # only what is set
  fanfare config print node.toml --edge 0.0.0.0:80 --json

Secrets are hidden. If the configuration has errors, they are listed and the exit code is 2.")]
pub struct ConfigPrint {
    /// Configuration file (TOML).
    pub file: Option<PathBuf>,
    /// Alternative to the FILE argument, as in `fanfare serve`.
    #[arg(long, value_name = "FILE", conflicts_with = "file")]
    pub config: Option<PathBuf>,
    /// Print only keys that are set explicitly.
    #[arg(long)]
    pub set: bool,
    /// Ignore environment variables, such as FANFARE_EDGE__LISTEN.
    #[arg(long)]
    pub no_env: bool,
    /// Print JSON, one line per key.
    #[arg(long)]
    pub json: bool,
    #[command(flatten)]
    pub flags: NodeFlags,
}

/// Diagnose the connection to a node, or the data directory of a stopped node.
#[derive(Debug, Group)]
#[command(after_help = "\
Examples:
  fanfare doctor http://push.example:80
  fanfare doctor http://push.example:80 --patience 70s    # test idle timeouts
  fanfare doctor http://127.0.0.1:8080 --grpc http://127.0.0.1:9090 --json
  fanfare doctor https://localhost:8443 --ca ca.pem
  fanfare doctor /var/lib/fanfare
  fanfare doctor ./data --json

With a URL, the command publishes to a test topic and checks every transport, through any proxy \
in between: WebSocket, SSE, NDJSON, long and short polling, and gRPC if --grpc is set. For each \
problem, it suggests a fix for nginx, HAProxy or Caddy. If the proxy uses a path prefix, include \
it in the URL.

With a directory, it verifies the log, the checkpoints and all history files, and changes nothing.

Exit codes: 0 no problems, 1 problems found, 2 invalid usage, or the directory is unreadable or \
in use by a running node, 3 no node is reachable at the URL.")]
pub struct Doctor {
    /// URL of a node or of the proxy in front of it, or the data directory of a stopped node.
    #[arg(value_name = "URL|DIR")]
    pub target: String,
    /// Print JSON.
    #[arg(long)]
    pub json: bool,
    /// With a URL: also test this gRPC address.
    #[arg(long, value_name = "URL")]
    pub grpc: Option<String>,
    /// With a URL: topic for the test messages.
    #[arg(long, default_value = "fanfare-doctor")]
    pub topic: String,
    /// With a URL: test for idle timeouts by keeping connections open for this long, such as 70s.
    /// Many proxies close idle connections after 30 to 60 s.
    #[arg(long, value_name = "TIME", value_parser = duration)]
    pub patience: Option<Duration>,
    /// With a URL: report messages that take longer than this as late.
    #[arg(long, value_name = "TIME", default_value = "3s", value_parser = duration)]
    pub within: Duration,
    #[command(flatten)]
    pub token: super::Token,
}

/// Print a shell completion script.
#[derive(Debug, Group)]
#[command(after_help = "\
Examples:
  fanfare completions bash > /etc/bash_completion.d/fanfare
  fanfare completions zsh > ~/.zfunc/_fanfare
  fanfare completions fish > ~/.config/fish/completions/fanfare.fish")]
pub struct Completions {
    /// Shell to generate the script for.
    pub shell: clap_complete::Shell,
}

/// Generate a man page for each command, for packaging.
#[derive(Debug, Group)]
#[command(after_help = "\
Example:
  fanfare man /usr/local/share/man/man1")]
pub struct Man {
    /// Output directory, which must exist.
    pub dir: PathBuf,
}

/// Check whether a node is ready for clients.
#[derive(Debug, Group)]
#[command(after_help = "\
Examples:
  fanfare health
  fanfare health --live       # liveness only
  fanfare health --wait 1m    # wait until it is ready

Intended for container health checks and scripts, where curl may not be available.

Exit codes: 0 ready, 1 not ready (the reason is printed), 3 no response.")]
pub struct Health {
    /// Admin address of the node.
    #[arg(long, env = "FANFARE_OPS", default_value = super::DEFAULT_OPS_URL.as_str())]
    pub ops: String,
    #[command(flatten)]
    pub trust: Trust,
    /// Check only liveness (the node is running), not readiness.
    #[arg(long)]
    pub live: bool,
    /// Retry for up to this long, such as 90s or 5m.
    #[arg(long, value_parser = duration, value_name = "TIME")]
    pub wait: Option<Duration>,
    /// Print JSON.
    #[arg(long)]
    pub json: bool,
}

/// Check a recorded test run for lost, duplicated or reordered messages.
#[derive(Debug, Group)]
#[command(after_help = "\
Examples:
  fanfare-load --seconds 60 --kill-at 20 --start-at 40 --dir ./run
  fanfare verify ./run
  fanfare verify ./run --json | jq .verdicts

DIR contains *.jsonl files with one observation per line. All violations are counted, and the \
first of each kind is shown with the lines that prove it.

DIR may also contain run.json, which describes the cluster:
  {\"replicas\": 3, \"heal_ms\": 30000, \"dedup_ms\": 120000, \"rules\": [
    {\"topic\": \"news\", \"retain_count\": 1000, \"retain_age_ms\": 3600000}]}

Exit codes: 0 all guarantees held, 1 a guarantee was violated, 2 the files could not be read.")]
pub struct Verify {
    /// Directory with the recorded observations.
    pub dir: PathBuf,
    /// Print JSON.
    #[arg(long)]
    pub json: bool,
}
