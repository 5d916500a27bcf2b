//! Arguments of `fanfare hook` and `fanfare push`.

use clap::{ArgGroup, Args as Group, Subcommand, value_parser};

use super::CommonArgs;

/// Manage webhooks, which POST messages and presence events to your backend.
#[derive(Debug, Subcommand)]
pub enum HookCommand {
    Create(CreateHook),
    /// List the hooks with their backlogs and errors.
    #[command(after_help = "\
Examples:
  fanfare hook list
  fanfare hook list --json    # one line per hook

LAG counts the messages without a 2xx response, and OLDEST is the age of the first. MISSED counts \
those that were reported in gaps. Exits with 1 if a shard did not respond.")]
    List(CommonArgs),
    /// Change a hook's URL or limits. Its backlog is kept.
    #[command(
        // Here `--url` is that of the endpoint. This command needs only `--grpc` to reach a node.
        mut_arg("url", |arg| arg.long("node-url").hide(true)),
        mut_arg("grpc", |arg| arg.help("gRPC addresses of nodes, separated by commas")),
        group(ArgGroup::new("change").required(true).multiple(true).args(["endpoint", "batch", "parallel"])),
        after_help = "\
Examples:
  fanfare hook set orders --url https://new.example/hook
  fanfare hook set orders --batch 100 --parallel 4

The patterns cannot be changed: create another hook."
    )]
    Set {
        /// Name of the hook.
        name: String,
        /// New URL of your endpoint.
        #[arg(long = "url", value_name = "URL")]
        endpoint: Option<String>,
        #[command(flatten)]
        limits: HookLimits,
        #[command(flatten)]
        common: CommonArgs,
    },
    /// Stop sending. Messages wait for as long as their topics retain them.
    #[command(after_help = "Example:\n  fanfare hook pause orders")]
    Pause(NamedHook),
    /// Continue after `pause`, or after the endpoint responded with 410.
    #[command(after_help = "Example:\n  fanfare hook resume orders")]
    Resume(NamedHook),
    /// Print a new secret. Each replaced one also signs for 24 hours.
    #[command(after_help = "Example:\n  fanfare hook rotate orders")]
    Rotate(NamedHook),
    /// Delete a hook. Its backlog is not delivered.
    #[command(after_help = "Example:\n  fanfare hook delete orders")]
    Delete {
        #[command(flatten)]
        hook: NamedHook,
        /// Do not ask for confirmation.
        #[arg(long)]
        yes: bool,
    },
}

/// Create a hook and print its secret. It cannot be shown again.
#[derive(Debug, Group)]
#[command(
    group(ArgGroup::new("patterns").required(true).multiple(true).args(["topic", "ends", "presence"])),
    after_help = "\
Examples:
  fanfare hook create orders https://app.example/hook --topic 'orders.>'
  fanfare hook create runs https://app.example/runs --ends 'run.>'
  fanfare hook create rooms https://app.example/rooms --presence 'chat.*'

The hook receives the durable messages that are published from now on, in order for each topic. A \
request is retried until it gets a 2xx response. Verify it with the secret and a Standard Webhooks \
library.

PATTERN is a topic name or a pattern: `*` matches one segment, and a final `>` matches all \
remaining segments. A hook has at most 16."
)]
pub struct CreateHook {
    /// Name of the hook: letters, digits, `.`, `_` and `-`.
    pub name: String,
    /// URL of your endpoint, http or https.
    #[arg(value_name = "URL")]
    pub endpoint: String,
    /// Send the messages of these topics. Separate patterns with commas.
    #[arg(long, value_delimiter = ',', value_name = "PATTERN")]
    pub topic: Vec<String>,
    /// Send only the last message of these topics, which has the member `end`. They need the rule
    /// `end_after`. Separate patterns with commas.
    #[arg(long, value_delimiter = ',', value_name = "PATTERN")]
    pub ends: Vec<String>,
    /// Send the presence events of these rooms. Separate patterns with commas.
    #[arg(long, value_delimiter = ',', value_name = "PATTERN")]
    pub presence: Vec<String>,
    #[command(flatten)]
    pub limits: HookLimits,
    #[command(flatten)]
    pub common: CommonArgs,
}

#[derive(Debug, Group)]
pub struct HookLimits {
    /// Maximum number of items in a request, 1 to 1000. A new hook has 1.
    #[arg(long, value_name = "COUNT", value_parser = value_parser!(u32).range(1..=1_000))]
    pub batch: Option<u32>,
    /// Maximum number of requests that each node has in flight, 1 to 256. A new hook has 16.
    #[arg(long, value_name = "COUNT", value_parser = value_parser!(u32).range(1..=256))]
    pub parallel: Option<u32>,
}

#[derive(Debug, Group)]
pub struct NamedHook {
    /// Name of the hook.
    pub name: String,
    #[command(flatten)]
    pub common: CommonArgs,
}

/// List and remove the devices that receive push notifications.
#[derive(Debug, Subcommand)]
pub enum PushCommand {
    /// List devices, with their topics and last errors.
    #[command(after_help = "\
Examples:
  fanfare push devices anna
  fanfare push devices ''                # registered without a token
  fanfare push devices --topic room.7    # who is notified of this topic
  fanfare push devices --topic '>' --json

All conditions must hold. `fanfare trace anna` shows which notifications were sent, skipped or failed.")]
    Devices {
        #[command(flatten)]
        selection: DeviceSelection,
        #[command(flatten)]
        common: CommonArgs,
    },
    /// Count the devices, and those that are silent since a restore.
    #[command(after_help = "\
Examples:
  fanfare push status
  fanfare push status --json

A device has one registration in each shard that has some of its topics.")]
    Status {
        #[command(flatten)]
        common: CommonArgs,
    },
    /// Let restored devices receive notifications again, even if their users have logged out since.
    #[command(after_help = "\
Examples:
  fanfare push release
  fanfare push release --yes

If you have the nodes' logs, run `fanfare audit replay` instead, which repeats the logouts first.")]
    Release {
        /// Do not ask for confirmation. Scripts need this.
        #[arg(long)]
        yes: bool,
        #[command(flatten)]
        common: CommonArgs,
    },
    /// Remove devices, or some of their topics. They get no more notifications until they register again.
    #[command(after_help = "\
Examples:
  fanfare push remove anna
  fanfare push remove --device 9f2c4e6a8b0d1f3e5a7c9b1d3f5e7a90
  fanfare push remove --topic 'room.7.>'    # devices keep their other topics
  fanfare push remove --before now --yes    # after a leaked secret is replaced

All conditions must hold, and `fanfare push devices` shows what they select. Tokens stay valid: to keep \
a user from registering again, use `fanfare token revoke`.")]
    Remove {
        #[command(flatten)]
        selection: DeviceSelection,
        /// Do not ask for confirmation. Scripts need this unless they name a subject or a device.
        #[arg(long)]
        yes: bool,
        #[command(flatten)]
        common: CommonArgs,
    },
}

#[derive(Debug, Group)]
#[group(required = true, multiple = true)]
pub struct DeviceSelection {
    /// The `sub` claim of the user's tokens.
    pub subject: Option<String>,
    /// Only the device with this ID.
    #[arg(long, value_name = "ID")]
    pub device: Option<String>,
    /// Only these topics. Separate patterns with commas.
    #[arg(long, value_delimiter = ',', value_name = "PATTERN")]
    pub topic: Vec<String>,
    /// Only what was registered before this time: `now`, an age such as 90d, or a time such as
    /// 2026-03-01T10:15:00Z.
    #[arg(long, value_name = "TIME")]
    pub before: Option<String>,
}
