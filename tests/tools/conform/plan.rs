//! The flags of `fanfare-conform`.

use std::ops::RangeInclusive;
use std::path::PathBuf;

const EXAMPLES: &str = "Examples:
  Play all transcripts to the JavaScript client:
    fanfare-conform --driver 'node clients/js/test/driver.js'
  Those with `gap` in their name, and those of rule B7, over long polls alone:
    fanfare-conform --driver 'node clients/js/test/driver.js' --only gap --only B7 --over poll
  Those for a basic client:
    fanfare-conform --basic --driver 'ruby -I clients/ruby/lib clients/ruby/test/driver.rb'
  Divide the answers at every byte in turn, which takes long:
    fanfare-conform --driver 'node clients/js/test/driver.js' --places 100000
  Cut the client off from three nodes 50 times, under load:
    FANFARE_BIN=target/release/fanfare fanfare-conform --driver 'node clients/js/test/driver.js' --reconnects 50
  The same with the Rust client:
    cargo build -p fanfare-client --example driver
    fanfare-conform --driver target/debug/examples/driver --reconnects 50
  Run 100 random scenarios, each over every transport, and then repeat one of them:
    fanfare-conform --driver 'node clients/js/test/driver.js' --seeds 1..100 --at-once 16
    fanfare-conform --driver 'node clients/js/test/driver.js' --seeds 17 --over sse --keep logs";

/// Test a client in any language with transcripts, forced disconnects from real nodes, or random
/// scenarios.
///
/// The client is controlled through its driver, a small program (clients/conformance/README.md).
/// The exit code is 0 if everything passed, and 1 otherwise.
#[derive(Clone, Debug, clap::Parser)]
#[command(name = "fanfare-conform", after_help = EXAMPLES)]
pub struct Plan {
    /// The command that starts the client's driver.
    #[arg(long, value_name = "COMMAND")]
    pub driver: String,
    /// Test a basic client, which only polls, and publishes one message at a time: play the
    /// transcripts with the rule `basic`. With --reconnects, never tell it to retry.
    #[arg(long, conflicts_with_all = ["over", "without", "seeds"])]
    pub basic: bool,
    /// Play only transcripts whose name contains this, or that test this rule. Can be repeated.
    #[arg(long, value_name = "NAME")]
    pub only: Vec<String>,
    /// Comma-separated transports that the client supports. With --seeds, `shortpoll`, `tail` and
    /// `grpc` are also available.
    #[arg(
        long,
        value_name = "TRANSPORTS",
        value_delimiter = ',',
        default_value = "ws,sse,poll"
    )]
    pub over: Vec<String>,
    /// Comma-separated features that the client lacks: `shared` (one connection for all
    /// subscriptions), `refresh` (in-place token refresh), `status` (connection status lines).
    /// Transcripts that need one of the first two are listed and skipped; without `status`, the
    /// steps that expect a status are skipped.
    #[arg(long, value_name = "NEEDS", value_delimiter = ',')]
    pub without: Vec<String>,
    /// Number of places at which to split a transcript's responses, each in a separate run.
    #[arg(long, value_name = "COUNT", default_value_t = 3)]
    pub places: u64,
    /// Play each transcript once, alternating between whole and byte-by-byte responses, which
    /// halves the work. With --seeds: run each seed over one transport, in rotation.
    #[arg(long, conflicts_with = "places")]
    pub once: bool,
    /// Number of transcripts or seeds to run concurrently.
    #[arg(long, value_name = "COUNT", default_value_t = 4)]
    pub at_once: usize,
    /// List the transcripts and the rules that they test, without playing them.
    #[arg(long)]
    pub list: bool,
    /// Directory of the transcripts. Default: clients/conformance/transcripts.
    #[arg(long, value_name = "DIRECTORY")]
    pub transcripts: Option<PathBuf>,
    /// Instead of transcripts: disconnect the client this many times from three real nodes under
    /// load.
    #[arg(long, value_name = "COUNT")]
    pub reconnects: Option<u64>,
    /// With --reconnects: stop after this many minutes, regardless of the number of disconnects.
    #[arg(long, value_name = "COUNT", requires = "reconnects")]
    pub minutes: Option<u64>,
    /// With --reconnects: messages per second.
    #[arg(long, value_name = "COUNT", default_value_t = 100)]
    pub rate: u64,
    /// Instead of transcripts: run the random scenarios of these seeds against three real nodes. `7` is one seed, and
    /// `1..100` includes both ends.
    #[arg(long, value_name = "SEEDS", value_parser = seeds, conflicts_with_all = ["reconnects", "only", "list"])]
    pub seeds: Option<RangeInclusive<u64>>,
    /// With --seeds: how much longer than its timeout a call may take, since the machine may be busy.
    #[arg(long, value_name = "SECONDS", default_value_t = 8)]
    pub slack: u64,
    /// With --reconnects or --seeds: keep the observations and the logs of the nodes here.
    #[arg(long, value_name = "DIRECTORY")]
    pub keep: Option<PathBuf>,
}

fn seeds(text: &str) -> Result<RangeInclusive<u64>, &'static str> {
    let (first, last) = text.split_once("..").unwrap_or((text, text));
    match (first.parse(), last.parse()) {
        (Ok(first), Ok(last)) if first <= last => Ok(first..=last),
        _ => Err("give a number such as 7, or a rising range such as 1..100"),
    }
}
