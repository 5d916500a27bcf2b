//! Arguments of `fanfare erase`.

use clap::Args as Group;
use fanfare_core::quota::TenantName;

use super::CommonArgs;

/// Erase a user or a tenant from the cluster.
#[derive(Debug, Group)]
#[command(after_help = "\
Examples:
  fanfare erase anna --own-topics 'user.anna.>'    # counts, then asks
  fanfare erase anna --search 'chat.>' --announce --yes --no-scrub
  fanfare erase --tenant t.acme

This revokes the user's tokens, and removes their push devices, presence events, own topics, messages, \
values and trace. It then scrubs the nodes' files. Close the user's account first, so that they get no new token.

With --tenant, it revokes the tokens of that tenant, removes its topics from all push devices, and \
deletes its topics and presence events, before the scrub. Its quota, its rules and its users' traces stay.

It needs the permission `admin`, and `history` for the topics that it searches. With --json, it prints \
one object for each step. If it is interrupted or exits with code 1, run it again.")]
pub struct Erase {
    /// The `sub` of the user's tokens.
    #[arg(required_unless_present = "tenant")]
    pub subject: Option<String>,
    /// Erase this tenant instead, which a quota must declare.
    #[arg(long, value_name = "PREFIX", conflicts_with_all = ["subject", "own_topics", "search", "announce"])]
    pub tenant: Option<TenantName>,
    /// Delete the matching topics entirely, with the messages and presence events of all users. Can be repeated.
    #[arg(long, value_name = "PATTERN", value_delimiter = ',')]
    pub own_topics: Vec<String>,
    /// Search these topics for the user's messages and values. Can be repeated.
    #[arg(
        long,
        value_name = "PATTERN",
        default_value = ">",
        value_delimiter = ','
    )]
    pub search: Vec<String>,
    /// Announce each deleted message, so that open pages drop it. In a full topic, each announcement
    /// trims the oldest message.
    #[arg(long)]
    pub announce: bool,
    /// Leave the bytes in the files until the next scrub. For many users, run `fanfare cluster scrub`
    /// once at the end.
    #[arg(long)]
    pub no_scrub: bool,
    /// Do not count first, and do not ask for confirmation.
    #[arg(long)]
    pub yes: bool,
    #[command(flatten)]
    pub common: CommonArgs,
}
