//! `fanfare-peers`: a single-threaded benchmark client for push servers. `.ci/peers` starts the
//! servers and summarizes the results.

mod counters;
mod crowd;
mod drivers;
mod engine;
mod grpc;
mod http;
mod keys;
mod losses;
mod machine;
mod meter;
mod open_loop;
mod protobuf;
mod publishing;
mod raw_server;
mod scenarios;
mod session;
mod sse;
mod storm;
mod tokens;
mod user;
mod websocket;

use std::collections::HashMap;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::process::ExitCode;
use std::str::FromStr;
use std::time::Duration;

use drivers::{CLIENTS, PUBLISHERS, SUBSCRIBERS};
use publishing::Pace;
use scenarios::{Audience, Run, Scenario};

const USAGE: &str = "usage: fanfare-peers SCENARIO --subscribe NAME:PORT --publish NAME:PORT --pid PID,... [--OPTION VALUE]...
       fanfare-peers raw-server --port PORT
       fanfare-peers admin-token

Measures the server with these processes (on CPU 0) from CPU 1, and prints the results as a line of JSON.
With NAME:PORT,PORT,... the connections are spread over several nodes.

scenarios:
  fanout   messages to all subscribers, by --window or --rate: CPU time of the server per delivery
  poll     short polls in a closed loop, with nothing new: CPU time of the server per response
  resume   all subscribers disconnect, miss --msgs messages and resume: seconds to catch up
  idle     subscribers without messages: memory of the server per subscriber
  accept   subscribers connect: CPU time of the server per subscriber
  overload --rate messages per second for --secs, whether or not they are acknowledged: acks per
           second, and refusals by code (needs --publish fanfare-grpc)
  failover the same, but --kill gets SIGKILL after a second: the longest wait of each topic for an ack
  storm    all --users return at once to four topics and a room: seconds until they have caught up
  losses   --kill gets SIGKILL at --rate messages per second: acknowledged messages that --users miss
options (default):
  --users        NAME:PORT, instead of --subscribe: subscribers with tokens, whose deliveries are checked
  --subs (1000)  --topics (1)  --pubs (1)  --msgs (1000)
  --size (128)   bytes of a message
  --window (32)  messages in flight
  --rate         messages per second, instead of --window
  --secs         how long to publish, instead of --msgs; for `idle`, how long to wait
  --settle (1000) milliseconds to wait once all subscribers are connected
  --ops          PORT,...: for `fanout`, also report fanfare's log entries and syncs per message
  --kill         which of the processes in --pid to kill
  --cpus (0,1)   the CPUs of the server and of this process";

/// The command-line options that have not been consumed yet.
struct Options(HashMap<String, String>);

impl Options {
    fn read(mut words: impl Iterator<Item = String>) -> Result<Self, String> {
        let mut given = HashMap::new();
        while let Some(word) = words.next() {
            let name = word
                .strip_prefix("--")
                .ok_or(format!("{word} is not an option"))?;
            given.insert(
                name.to_owned(),
                words.next().ok_or(format!("{word} needs a value"))?,
            );
        }
        Ok(Self(given))
    }

    fn maybe<T: FromStr>(&mut self, name: &str) -> Result<Option<T>, String> {
        let parse = |text: String| {
            text.parse()
                .map_err(|_| format!("--{name} cannot be {text}"))
        };
        self.0.remove(name).map(parse).transpose()
    }

    fn get<T: FromStr>(&mut self, name: &str) -> Result<T, String> {
        self.maybe(name)?.ok_or(format!("--{name} is missing"))
    }

    /// Returns the values between the option's commas, or none if it is missing.
    fn list<T: FromStr>(&mut self, name: &str) -> Result<Vec<T>, String> {
        let text: Option<String> = self.maybe(name)?;
        let values = text.iter().flat_map(|text| text.split(','));
        let parsed: Result<_, _> = values.map(str::parse).collect();
        parsed.map_err(|_| format!("--{name} takes numbers, separated by commas"))
    }

    /// Looks up a driver in `all` by name, and returns it with its addresses.
    fn driver<T: Copy>(
        &mut self,
        name: &str,
        all: &[(&str, T)],
    ) -> Result<(T, Vec<SocketAddrV4>), String> {
        let text: String = self.get(name)?;
        let found = text.split_once(':').and_then(|(driver, ports)| {
            let driver = all.iter().find(|each| each.0 == driver)?.1;
            let address =
                |port: &str| Some(SocketAddrV4::new(Ipv4Addr::LOCALHOST, port.parse().ok()?));
            Some((
                driver,
                ports.split(',').map(address).collect::<Option<_>>()?,
            ))
        });
        let names: Vec<&str> = all.iter().map(|each| each.0).collect();
        found.ok_or(format!(
            "--{name} takes NAME:PORT, where NAME is one of {}",
            names.join(", ")
        ))
    }

    fn done(self) -> Result<(), String> {
        self.0
            .keys()
            .next()
            .map_or(Ok(()), |name| Err(format!("there is no --{name}")))
    }
}

/// Parses the command line into a scenario and its parameters.
fn read(scenario: &str, mut options: Options) -> Result<(Scenario, Run), String> {
    let measure: Scenario = match scenario {
        "fanout" => scenarios::fanout,
        "poll" => scenarios::poll,
        "resume" => scenarios::resume,
        "idle" => scenarios::idle,
        "accept" => scenarios::accept,
        "overload" => open_loop::overload,
        "failover" => open_loop::failover,
        "storm" => storm::storm,
        "losses" => losses::losses,
        _ => return Err(format!("there is no scenario {scenario:?}")),
    };
    let window = options.maybe("window")?.unwrap_or(32);
    let cpus: String = options.maybe("cpus")?.unwrap_or("0,1".into());
    let cpus = cpus
        .split_once(',')
        .and_then(|(server, own)| Some((server.parse().ok()?, own.parse().ok()?)));
    let subscribe = if options.0.contains_key("users") {
        let (client, nodes) = options.driver("users", CLIENTS)?;
        (Audience::Users(client), nodes)
    } else {
        let (subscriber, nodes) = options.driver("subscribe", SUBSCRIBERS)?;
        (Audience::Anonymous(subscriber), nodes)
    };
    let run = Run {
        subscribe,
        publish: options.driver("publish", PUBLISHERS)?,
        pids: options.list("pid")?,
        ops: options.list("ops")?,
        kill: options.maybe("kill")?,
        cpus: cpus.ok_or("--cpus takes two numbers: 0,1")?,
        subs: options.maybe("subs")?.unwrap_or(1000),
        topics: options.maybe("topics")?.unwrap_or(1),
        pubs: options.maybe("pubs")?.unwrap_or(1),
        msgs: options.maybe("msgs")?.unwrap_or(1000),
        size: options.maybe("size")?.unwrap_or(128),
        duration: options.maybe("secs")?.map(Duration::from_secs),
        settle: options
            .maybe("settle")?
            .map_or(scenarios::SETTLE, Duration::from_millis),
        pace: options
            .maybe("rate")?
            .map_or(Pace::Window(window), Pace::Rate),
    };
    options.done()?;
    if run.pids.is_empty() {
        return Err("--pid is missing".into());
    }
    if run.pubs == 0 || run.topics == 0 || run.subs < run.topics {
        return Err("a run has a publisher, a topic, and a subscriber for each topic".into());
    }
    if run.size < meter::STAMP_LEN {
        return Err(format!("--size is at least {}", meter::STAMP_LEN));
    }
    if run.kill.is_some_and(|pid| !run.pids.contains(&pid)) {
        return Err("--kill takes one of the processes in --pid".into());
    }
    Ok((measure, run))
}

fn run() -> Result<(), String> {
    let mut words = std::env::args().skip(1);
    let scenario = words.next().unwrap_or_default();
    let usage = |why| format!("{why}\n\n{USAGE}");
    let mut options = Options::read(words).map_err(usage)?;
    if scenario == "admin-token" {
        println!(
            "{}",
            tokens::sign("operator", r#""fanfare":{"admin":true}"#)
        );
        return Ok(());
    }
    if scenario == "raw-server" {
        let port = options.get("port").map_err(usage)?;
        return raw_server::run(port).map_err(|why| why.to_string());
    }
    let (measure, run) = read(&scenario, options).map_err(usage)?;
    let measured = machine::pin(run.cpus.1).and_then(|()| measure(&run));
    let measured = measured.map_err(|why| why.to_string())?;
    let fields: Vec<String> = measured
        .iter()
        .map(|(name, value)| format!("\"{name}\": {value:.3}"))
        .collect();
    println!("{{{}}}", fields.join(", "));
    Ok(())
}

fn main() -> ExitCode {
    match run() {
        Ok(()) => ExitCode::SUCCESS,
        Err(why) => {
            eprintln!("fanfare-peers: {why}");
            ExitCode::FAILURE
        }
    }
}
