//! Arguments of `fanfare message`.

use clap::{Args as Group, Subcommand};

use super::CommonArgs;

/// Delete messages.
#[derive(Debug, Group)]
pub struct Message {
    #[command(subcommand)]
    pub command: MessageCommand,
}

#[derive(Debug, Subcommand)]
pub enum MessageCommand {
    /// Delete one message, or all messages of one author.
    #[command(after_help = "\
Examples:
  fanfare message delete chat.7 1042-17
  fanfare message delete chat.7 1042-17 --announce    # open pages drop it
  fanfare message delete --by anna 'chat.>'           # counts, then asks
  fanfare message delete --by anna 'chat.>' --yes     # for scripts

Readers get a gap with the reason `deleted` in place of a message. Only messages of durable topics \
can be deleted. `fanfare cluster scrub` then erases them from the disks.

A message that is a value is also removed from the topic's state, even if it was trimmed. That is \
always announced.

One message needs the permission `delete` for its topic, or `admin`. --by needs `admin`, and \
`history` for the topics. If it is interrupted, run it again.")]
    Delete(DeleteMessage),
}

#[derive(Debug, Group)]
pub struct DeleteMessage {
    /// Name of the topic. With --by, this can also be a pattern such as `chat.>`.
    pub topic: String,
    /// Position of the message, such as 1042-17.
    #[arg(required_unless_present = "by", conflicts_with = "by")]
    pub position: Option<String>,
    /// Delete all messages of this author: the `sub` of the token that published them.
    #[arg(long, value_name = "SUBJECT")]
    pub by: Option<String>,
    /// For each deleted message, append a message with the event `$deleted` and its position. In a
    /// full topic, each of them trims the oldest message.
    #[arg(long)]
    pub announce: bool,
    /// With --by: do not count the messages first, and do not ask for confirmation.
    #[arg(long)]
    pub yes: bool,
    #[command(flatten)]
    pub common: CommonArgs,
}
