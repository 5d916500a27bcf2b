//! Arguments of `fanfare bench`.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args as Group;

use super::{ConnectionArgs, RuleFlags, duration};

/// Run a load test and verify every delivery.
#[derive(Debug, Group)]
#[command(after_help = "\
Examples:
  # 1,000 messages per second to 100 topics, 100 subscribers on all transports
  fanfare bench

  # Fan-out: each message goes to 1,000 subscribers
  fanfare bench --topics 1 --subscribers 1000 --transport ws --rate 500

  # As fast as possible, with 256 unacknowledged messages in flight
  fanfare bench --in-flight 256 --subscribers 0 --topics 200

  # Two nodes; each subscriber reconnects about every 5 seconds
  fanfare bench --drop-every 5s --url http://n1:8080,http://n2:8080 \\
    --grpc http://n1:9090,http://n2:9090

  fanfare bench --via http,ws --payload 100-4k --json

Latency is measured from the time at which a message was scheduled to be sent. docs/bench.md \
explains the results.

Ctrl-C stops the load and prints the results; press it again to exit immediately.

Exit codes: 0 success, 1 messages were lost, duplicated or reordered, or a client failed, 2 \
invalid usage, 3 no node could be reached, 4 a node rejected a request, 130 interrupted.")]
pub struct Bench {
    /// Duration of the measurement, in seconds.
    #[arg(long, default_value_t = 10)]
    pub seconds: u64,
    /// Duration of the warm-up, in seconds. Its deliveries are verified but not timed.
    #[arg(long, default_value_t = 3)]
    pub warmup: u64,
    /// Total messages per second across all publishers, regardless of how fast they are
    /// acknowledged [default: 1000].
    #[arg(long, conflicts_with = "in_flight")]
    pub rate: Option<f64>,
    /// Instead of a fixed rate, keep this many unacknowledged messages in flight across all
    /// publishers.
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..))]
    pub in_flight: Option<u16>,
    /// Number of publishers, each with its own connection.
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u16).range(1..=1_000))]
    pub publishers: u16,
    /// Publisher transports, separated by commas: grpc (streaming), http (one request at a time),
    /// ws.
    #[arg(long, default_value = "grpc", value_delimiter = ',', value_parser = ["grpc", "http", "ws"])]
    pub via: Vec<String>,
    /// Number of topics.
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    pub topics: u32,
    /// Number of subscribers, spread evenly over topics, transports and nodes.
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(..=1_000_000))]
    pub subscribers: u32,
    /// Number of topics per subscriber.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..=100))]
    pub topics_each: u8,
    /// Subscriber transports, separated by commas: ws, sse, longpoll, tail, grpc, poll (short
    /// polling).
    #[arg(
        long,
        default_value = "ws,sse,longpoll,tail,grpc",
        value_delimiter = ','
    )]
    pub transport: Vec<String>,
    /// Interval between short polls.
    #[arg(long, default_value = "1s", value_parser = duration)]
    pub poll_every: Duration,
    /// Message size in bytes, or a range of sizes, such as 128 or 100-4k.
    #[arg(long, default_value = "128", value_parser = sizes)]
    pub payload: (usize, usize),
    /// Disconnect each subscriber about this often. It resumes on the next node and transport.
    #[arg(long, value_parser = duration)]
    pub drop_every: Option<Duration>,
    /// How long to wait for missing messages at the end before counting them as lost.
    #[arg(long, default_value = "30s", value_parser = duration)]
    pub settle: Duration,
    /// Process ID of a local node whose CPU time and memory are measured. Can be repeated.
    #[arg(long, value_delimiter = ' ')]
    pub server_pid: Vec<u32>,
    /// Also measure this machine's baseline before and after the run: the time of a loopback send
    /// and of an fdatasync.
    #[arg(long)]
    pub limits: bool,
    /// With --limits: a directory on the disk to measure.
    #[arg(long, default_value = ".", requires = "limits")]
    pub limits_dir: PathBuf,
    /// Prefix of the topic names.
    #[arg(long, default_value = "bench")]
    pub prefix: String,
    /// Do not delete the topics at the end.
    #[arg(long)]
    pub keep_topics: bool,
    /// Number of threads [default: the number of CPUs].
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..=256))]
    pub threads: Option<u16>,
    /// Print the results as JSON.
    #[arg(long)]
    pub json: bool,
    #[command(flatten)]
    pub rules: RuleFlags,
    #[command(flatten)]
    pub connection: ConnectionArgs,
}

/// Parses a size such as `128` or a range such as `100-4k`, in bytes. `k` means 1,024.
fn sizes(raw: &str) -> Result<(usize, usize), String> {
    let one = |text: &str| -> Result<usize, String> {
        let (digits, unit) = match text.strip_suffix(['k', 'K']) {
            Some(digits) => (digits, 1_024),
            None => (text, 1),
        };
        let number: Option<usize> = digits.parse().ok();
        let bytes = number.and_then(|number| number.checked_mul(unit));
        // The parser of units saturates instead of failing, so its result is limited to 32 bits.
        let with_unit = || u32::try_from(fanfare_server::config::bytes(text).ok()?).ok();
        let bytes = bytes.or_else(|| with_unit()?.try_into().ok());
        bytes.ok_or_else(|| format!("`{text}` is not a number of bytes, such as 128, 4k or 1MiB"))
    };
    let (min, max) = match raw.split_once('-') {
        Some((min, max)) => (one(min)?, one(max)?),
        None => (one(raw)?, one(raw)?),
    };
    let smallest = fanfare_bench::MIN_PAYLOAD_BYTES;
    if min < smallest {
        return Err(format!(
            "must be at least {smallest} bytes, so that each message can be checked"
        ));
    }
    match min <= max {
        true => Ok((min, max)),
        false => Err(format!(
            "`{raw}`: the first number must not be above the second"
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_size_is_a_number_or_a_range() {
        assert_eq!(sizes("128"), Ok((128, 128)));
        assert_eq!(sizes("100-4k"), Ok((100, 4_096)));
        assert_eq!(sizes("16KiB-1MiB"), Ok((16 << 10, 1 << 20)));
        for bad in ["", "x", "4k-100", "-", "100-", "8", "99999999999999999999k"] {
            assert!(sizes(bad).is_err(), "{bad}");
        }
    }
}
