//! What can be typed after `fanfare token`.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args as Group, Subcommand};

use super::{Asked, Reach, duration};

/// Create, inspect and revoke tokens and API keys.
#[derive(Debug, Group)]
pub struct Tokens {
    #[command(subcommand)]
    pub command: TokenCommand,
}

#[derive(Debug, Subcommand)]
pub enum TokenCommand {
    /// Create a token for a client.
    #[command(after_help = "\
Examples:
  fanfare token issue anna --subscribe 'user.anna.>'
  fanfare token issue anna --presence 'chat.*' --member-data '{\"name\":\"Anna\"}'
  fanfare token issue shop --publish 'orders.>' --expires 30d --config node.toml
  FANFARE_TOKEN=$(fanfare token issue me --admin) fanfare cluster status

PATTERN is a topic or a pattern: `*` stands for one segment, a final `>` for all the rest.

Without a pattern and without --admin, the token allows what `auth.user` gives every user.

The token is signed with the secret of your nodes: set it with FANFARE_AUTH__SECRET or \
FANFARE_AUTH__SECRET_FILE, or name the configuration file with --config. Without these, the token is valid for \
`fanfare dev` only. That is an error if such a variable is empty, in the environment of a node, or if FANFARE_URL or \
FANFARE_GRPC names another machine.")]
    Issue {
        /// ID of the user in your application.
        subject: String,
        #[command(flatten)]
        grants: Grants,
        /// Data with which the user joins topics, up to 1 KiB. The client cannot change it.
        #[arg(long, value_name = "JSON")]
        member_data: Option<String>,
        /// How long it is valid, such as 15m or 30d.
        #[arg(long, default_value = "1h", value_parser = duration, value_name = "TIME")]
        expires: Duration,
        /// Configuration file of a node, to read the secret from.
        #[arg(long, value_name = "FILE")]
        config: Option<PathBuf>,
        /// Sign with the public secret of `fanfare dev`, whatever the environment has.
        #[arg(long, conflicts_with = "config")]
        dev: bool,
        /// Print JSON: the token and when it expires.
        #[arg(long)]
        json: bool,
    },
    /// Show what a token allows, or why it is rejected.
    #[command(after_help = "\
Examples:
  fanfare token inspect --config /etc/fanfare/node.toml <token.txt
  fanfare token inspect \"$TOKEN\"

The token is checked as a node would, with the keys from FANFARE_AUTH__SECRET and from --config.

Exit code 1: the token is rejected.")]
    Inspect {
        /// The token, or `-` for standard input, which hides it from other users of this machine. Default:
        /// the variable FANFARE_TOKEN, otherwise standard input.
        token: Option<String>,
        /// Configuration file of a node, to read the keys and rules from.
        #[arg(long, value_name = "FILE")]
        config: Option<PathBuf>,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Revoke all tokens of a user, and disconnect the clients that use them.
    #[command(after_help = "\
Examples:
  fanfare token revoke anna
  fanfare token revoke anna --topic chat.7

Takes effect on every node within 5 s, for all of the user's tokens and topics. Clients then ask your application for \
a new token, and continue with the topics that it allows. To keep somebody out, change their permissions in your \
application first.

Tokens state their time of issue in whole seconds, so those issued in the same second as the revocation are revoked, \
too. The command returns once that second is over: tokens issued afterwards are valid, unless the issuer's clock is \
behind.

For API keys, use `fanfare token key revoke`.")]
    Revoke {
        /// ID of the user: the `sub` of the tokens.
        subject: String,
        /// Topics that the user has lost, separated by commas. They are only checked: all tokens are revoked either way.
        #[arg(long, value_delimiter = ',', value_name = "PATTERN")]
        topic: Vec<String>,
        #[command(flatten)]
        asked: Asked,
    },
    #[command(subcommand)]
    Key(KeyCommand),
}

/// What a token or an API key allows.
#[derive(Debug, Group)]
pub struct Grants {
    /// Topics to subscribe to, including their history, separated by commas.
    #[arg(long, value_delimiter = ',', value_name = "PATTERN")]
    pub subscribe: Vec<String>,
    /// Topics to publish to, separated by commas.
    #[arg(long, value_delimiter = ',', value_name = "PATTERN")]
    pub publish: Vec<String>,
    /// Topics whose history may be read by polling only, separated by commas.
    #[arg(long, value_delimiter = ',', value_name = "PATTERN")]
    pub history: Vec<String>,
    /// Topics to join, and whose members may be seen, separated by commas.
    #[arg(long, value_delimiter = ',', value_name = "PATTERN")]
    pub presence: Vec<String>,
    /// Allow administration of the cluster and its topics.
    #[arg(long)]
    pub admin: bool,
}

/// Create, list and revoke API keys for backends.
#[derive(Debug, Subcommand)]
pub enum KeyCommand {
    /// Create an API key and print it. It cannot be shown again.
    #[command(after_help = "\
Examples:
  fanfare token key create billing --publish 'orders.>'
  fanfare token key create reports --history 'orders.>' --expires 90d
  export FANFARE_TOKEN=$(fanfare token key create ci --admin --expires 1h)

Send the key in the header `Authorization: Bearer KEY`; for these commands, set FANFARE_TOKEN.

PATTERN is a topic or a pattern: `*` stands for one segment, a final `>` for all the rest.

To replace a key, create a new one, give it to your backends, then revoke the old one.")]
    Create {
        /// Name of the key: letters, digits, `.`, `_` and `-`.
        name: String,
        #[command(flatten)]
        grants: Grants,
        /// How long it is valid, such as 90d [default: until it is revoked].
        #[arg(long, value_parser = duration, value_name = "TIME")]
        expires: Option<Duration>,
        #[command(flatten)]
        reach: Reach,
        /// Print JSON: the key, its name and when it expires.
        #[arg(long)]
        json: bool,
    },
    /// List the names of the API keys and what they allow.
    #[command(after_help = "Example:\n  fanfare token key list")]
    List {
        #[command(flatten)]
        reach: Reach,
        /// Print JSON, one line per key.
        #[arg(long)]
        json: bool,
    },
    /// Revoke an API key, and disconnect the clients that use it.
    #[command(after_help = "\
Examples:
  fanfare token key revoke billing
  fanfare token key revoke billing --yes    # for scripts

Takes effect on every node within seconds, and cannot be undone.")]
    Revoke {
        /// Name of the key.
        name: String,
        /// Do not ask for confirmation.
        #[arg(long)]
        yes: bool,
        #[command(flatten)]
        asked: Asked,
    },
}
