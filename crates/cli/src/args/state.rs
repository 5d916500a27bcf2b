//! Arguments of `fanfare state`, and the flags of `fanfare pub` that change a value or end a topic.

use clap::Args as Group;
use fanfare_core::name::ValueName;
use fanfare_core::position::Position;

use super::CommonArgs;

/// Print the newest value of each name in a topic.
#[derive(Debug, Group)]
#[command(after_help = "\
Examples:
  fanfare state board.7
  fanfare state board.7 --name card-3 --json
  fanfare state receipts.7 --prefix anna.

Values are set with `fanfare pub --set`, in a topic that has the rule `state`. They are printed in \
the order of their names, exactly as of the topic's head. To follow their changes, pass that head \
to `fanfare sub --from`. With --json, the output is one object, as from GET /v1/state.

The request is sent to the gRPC address, or to the HTTP address if only --url is set.")]
pub struct State {
    /// Name of the topic.
    pub topic: String,
    /// Print only the value with this name.
    #[arg(long, conflicts_with = "prefix")]
    pub name: Option<ValueName>,
    /// Print only the values whose names begin with this text.
    #[arg(long, value_name = "TEXT")]
    pub prefix: Option<String>,
    /// Print no state that is older than this position, such as 7-42.
    #[arg(long, value_name = "POSITION")]
    pub min_position: Option<Position>,
    #[command(flatten)]
    pub common: CommonArgs,
}

/// The members of a publish that need feature level 11.
#[derive(Debug, Group)]
pub struct MessageOptions {
    /// End the topic with the last message: `done`, `failed` or `stopped`. After standard input,
    /// that is a further, empty message. Only deleting the topic undoes its end.
    #[arg(long, value_name = "REASON")]
    pub end: Option<String>,
    /// Make the message the value of this name in the topic's state.
    #[arg(long, value_name = "NAME")]
    pub set: Option<String>,
    /// Remove the value of this name.
    #[arg(long, value_name = "NAME")]
    pub unset: Option<String>,
    /// With --set or --unset: publish only if the value has this position, or with 0-0, if there is
    /// no value.
    #[arg(long, value_name = "POSITION")]
    pub expect_value: Option<Position>,
    /// Publish as this user, who becomes the message's `by`. Needs the permission `author` or
    /// `admin`.
    #[arg(long, value_name = "SUBJECT")]
    pub author: Option<String>,
}
