//! The flags of `fanfare-conform`.

use std::ops::RangeInclusive;
use std::path::PathBuf;

const EXAMPLES: &str = "Examples:
  Play all transcripts to the JavaScript client:
    fanfare-conform --driver 'node clients/js/test/driver.js'
  Those with `gap` in their name, and those of rule B7, over long polls alone:
    fanfare-conform --driver 'node clients/js/test/driver.js' --only gap --only B7 --over poll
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

/// Tests a client of any language: by transcripts, by cutting it off from real nodes, or by random scenarios.
///
/// The client is reached through its driver, a small program (clients/conformance/README.md). The exit code is 0 if
/// all was as it must be, 1 otherwise.
#[derive(Clone, Debug, clap::Parser)]
#[command(name = "fanfare-conform", after_help = EXAMPLES)]
pub struct Plan {
    /// The command that starts the client's driver.
    #[arg(long, value_name = "COMMAND")]
    pub driver: String,
    /// Only transcripts with this in their name, or of this rule. May be given again.
    #[arg(long, value_name = "NAME")]
    pub only: Vec<String>,
    /// Only over these transports, divided by commas: what the client has. With --seeds there are also `shortpoll`,
    /// `tail` and `grpc`.
    #[arg(
        long,
        value_name = "TRANSPORTS",
        value_delimiter = ',',
        default_value = "ws,sse,poll"
    )]
    pub over: Vec<String>,
    /// What the client lacks, divided by commas: `shared` (one connection for all subscriptions), `refresh` (of a
    /// token, in place), `status` (lines about the connection). Transcripts that need the first two are named and not
    /// played; of the others, steps that see a status are left out.
    #[arg(long, value_name = "NEEDS", value_delimiter = ',')]
    pub without: Vec<String>,
    /// In how many places, each in a run of its own, the answers of a transcript are divided.
    #[arg(long, value_name = "COUNT", default_value_t = 3)]
    pub places: u64,
    /// Play each transcript once, in turn with its answers whole and byte by byte: half of the work, for a quick look.
    /// With --seeds: run each seed over one transport, in turn.
    #[arg(long, conflicts_with = "places")]
    pub once: bool,
    /// Transcripts or seeds that run at a time.
    #[arg(long, value_name = "COUNT", default_value_t = 4)]
    pub at_once: usize,
    /// Say which transcripts there are and which rules they test, and play none.
    #[arg(long)]
    pub list: bool,
    /// Where the transcripts are. Default: clients/conformance/transcripts.
    #[arg(long, value_name = "DIRECTORY")]
    pub transcripts: Option<PathBuf>,
    /// Instead of transcripts: how often the client is cut off from three real nodes, under load.
    #[arg(long, value_name = "COUNT")]
    pub reconnects: Option<u64>,
    /// With --reconnects: end after this time, however many cuts there were by then.
    #[arg(long, value_name = "COUNT", requires = "reconnects")]
    pub minutes: Option<u64>,
    /// With --reconnects: messages a second.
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
