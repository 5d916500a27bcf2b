//! `fanfare doctor URL`: tests every transport through any proxies in front of a node.

use std::time::Duration;

use fanfare_client::probe::{Answered, Flow, Probe, Silence, Target, certificate_of, with_topic};
use fanfare_client::{
    Address, Endpoints, Event, Machine, Stopped, SubscribeOptions, Subscriber, Transport,
};
use fanfare_host::PeerCertificate;
use fanfare_server::tls::ends_soon;
use futures_util::future::join_all;

use super::advice::Fault;
use super::idle_timeout;
use super::report::{EDGE, Report, Section, shown};
use super::streams::{self, CheckContext};
use crate::args::Doctor;
use crate::ask::count;
use crate::failure::{Failure, or_usage_error};
use crate::paint::{Painter, Progress};
use crate::port::Port;
use crate::{connection, output};

const FLOWS: [Flow; 3] = [Flow::Ws, Flow::Sse, Flow::Tail];
/// The advice for a plaintext request to a TLS port.
const WRITE_HTTPS: &str = "this port expects TLS: write https://";

pub(super) fn run(args: &Doctor) -> Result<(), Failure> {
    let target = Target::read(&args.target).map_err(|e| Failure::Usage(e.to_string()))?;
    let topic = or_usage_error(&format!("--topic `{}`", args.topic), args.topic.parse())?;
    let grpc = args.grpc.as_deref().map(Address::read);
    let grpc = or_usage_error("--grpc", grpc.transpose())?;
    connection::run_authenticated(&args.token, async |machine: Machine| {
        let context = CheckContext {
            probe: Probe::new(machine.clone(), target),
            clock: machine.clock.clone(),
            rng: machine.chance.clone(),
            topic,
            within: args.within,
            publish_error: None,
        };
        let probe = context.probe.clone();
        let mut report = run_checks(args, machine, context, grpc).await;
        report.set_direct(probe.is_direct(args.within + Duration::from_secs(10)).await);
        output::result(args.json, report.as_json(), report.text(Painter::stdout()))?;
        verdict(&report)
    })
}

fn verdict(report: &Report) -> Result<(), Failure> {
    // Count distinct faults, as the report does.
    let faults = report.faults().len();
    let dead = |f: &&super::report::Finding| f.at == EDGE && f.fault == Fault::Unreachable;
    match (faults, report.findings().find(dead)) {
        (0, _) => Ok(()),
        (_, Some(dead)) => Err(Failure::Unreachable(format!(
            "cannot reach a node at {}: {}",
            report.url, dead.what
        ))),
        (n, None) => Err(Failure::Unsuccessful(format!(
            "{} on the way to {}",
            count(n as u64, "problem"),
            report.url
        ))),
    }
}

async fn run_checks(
    args: &Doctor,
    machine: Machine,
    mut context: CheckContext,
    grpc: Option<Address>,
) -> Report {
    let progress = Progress::start();
    let mut report = Report {
        url: args.target.clone(),
        topic: context.topic.to_string(),
        ..Report::default()
    };
    progress.show("connecting to the node");
    let (section, proxy) = edge(&context).await;
    let reached = section
        .findings
        .iter()
        .all(|f| f.fault == Fault::SlowFirstByte);
    report.proxy = proxy;
    report.sections.push(section);
    if !reached {
        let secure = args.target.starts_with("https://");
        let not_secured =
            secure && report.proxy.is_none() && context.probe.listens(context.within).await;
        let is_secured = report.findings().any(|one| one.what == WRITE_HTTPS);
        report.no_tls = not_secured || is_secured;
        return report;
    }
    progress.show("publishing");
    let (section, mark) = publish(&mut context).await;
    report.sections.push(section);
    progress.show("short polls");
    for (name, path, kind) in [
        ("poll", "", "\"items\""),
        ("poll html", "&format=html", "fanfare-"),
    ] {
        let section = short_poll(&context, name, path, kind, mark.as_deref()).await;
        report.sections.push(section);
    }
    progress.show("a long poll");
    let long = long_poll(&context).await;
    progress.show("streams: first bytes, a message, a heartbeat");
    let tried = join_all(FLOWS.map(|flow| streams::check(context.clone(), flow)));
    let (tried, grpc_section) = tokio::join!(tried, check_grpc(&context, machine, grpc));
    for (section, proxy) in tried {
        report.proxy = report.proxy.take().or(proxy);
        report.sections.push(section);
    }
    report.sections.push(long);
    report.sections.extend(grpc_section);
    if let Some(limit) = args.patience {
        progress.show(&format!("watching streams for {}", shown(limit)));
        check_idle_timeouts(&context, limit, &mut report).await;
    }
    report
}

/// Runs the idle timeout checks on the streams that passed the first check.
async fn check_idle_timeouts(context: &CheckContext, limit: Duration, report: &mut Report) {
    let passed = |flow: &Flow| {
        let mut sections = report.sections.iter();
        sections.any(|section| section.name == flow.name() && section.findings.is_empty())
    };
    let flows = FLOWS.into_iter().filter(passed);
    // Nothing is published to this topic.
    let idle = format!("{}-idle", with_topic("", &context.topic));
    let watched = flows.map(|flow| idle_timeout::watch(context.clone(), flow, limit));
    let (watched, poll) = tokio::join!(
        join_all(watched),
        idle_timeout::poll(context.clone(), idle, limit)
    );
    for more in watched.into_iter().chain([poll]) {
        if let Some(section) = report.sections.iter_mut().find(|one| one.name == more.name) {
            section.times.extend(more.times);
            section.findings.extend(more.findings);
            section.notes.extend(more.notes);
            section.skipped_checks.extend(more.skipped_checks);
        }
    }
}

/// Checks that a node responds at the URL. Also returns the proxy's name, if it sent one.
async fn edge(context: &CheckContext) -> (Section, Option<String>) {
    let mut section = Section::new(EDGE);
    let limit = context.limit();
    match context.probe.get("/v1/errors/internal", limit).await {
        Err(silence) => {
            section.find(Fault::Unreachable, silence.to_string());
            (section, None)
        }
        Ok(response) => {
            check_edge_response(&response, context.within, &mut section);
            let certificate = context.probe.certificate(limit).await;
            note_expiry(certificate, context, &mut section);
            (section, response.proxy)
        }
    }
}

/// Adds a note if the certificate expires soon. An expired one already fails the connection.
fn note_expiry(
    certificate: Option<PeerCertificate>,
    context: &CheckContext,
    section: &mut Section,
) {
    let now = Duration::from_millis(context.clock.wall_ms());
    let soon = certificate.and_then(|shown| ends_soon(&shown, now));
    let note = soon.map(|soon| format!("certificate: {soon}"));
    section.notes.extend(note);
}

fn check_edge_response(response: &Answered, within: Duration, section: &mut Section) {
    let status = response.status;
    match (response.ours, response.refusal()) {
        (true, _) if status == 200 => {
            section.time("answer", response.whole);
            if response.head > within {
                let what = format!("the first byte of a response took {}", shown(response.head));
                section.find(Fault::SlowFirstByte, what);
            }
        }
        (true, Some((code, detail))) => {
            section.find(Fault::Refused, format!("{code}: {detail}"));
        }
        (false, _) if matches!(status, 502..=504) => {
            let what = format!("a proxy returns {status}: it cannot reach the node");
            section.find(Fault::Unreachable, what);
        }
        (_, _) if asks_for_tls(response) => {
            section.find(Fault::Unreachable, WRITE_HTTPS.to_owned());
        }
        (_, _) => {
            let what = match Port::identify(status, &String::from_utf8_lossy(&response.body)) {
                Some(Port::Grpc) => {
                    "this is the gRPC address of a node: use its HTTP address".to_owned()
                }
                Some(Port::Http | Port::Admin) | None => {
                    format!("a server responds, but it is not fanfare (HTTP {status})")
                }
            };
            section.find(Fault::Unreachable, what);
        }
    }
}

/// Returns true if the response is the plaintext error of a TLS port, either a node's or a proxy's.
fn asks_for_tls(response: &Answered) -> bool {
    let body = String::from_utf8_lossy(&response.body).to_lowercase();
    let says = ["write https://", "https port", "https server"];
    response.status == 400 && says.iter().any(|words| body.contains(words))
}

/// Publishes the first test message and returns its payload. If that fails, records why.
async fn publish(context: &mut CheckContext) -> (Section, Option<String>) {
    let mut section = Section::new("publish");
    let mark = context.mark();
    match context.publish(&mark).await {
        Ok(took) => {
            section.time("ack", took);
            (section, Some(mark))
        }
        Err(why) => {
            let text = format!(
                "how fast messages arrive: publishing to `{}` is refused ({why}); try another topic \
                 with --topic, or a token with --token-file",
                context.topic
            );
            section.skip(text);
            context.publish_error = Some(why);
            (section, None)
        }
    }
}

async fn short_poll(
    context: &CheckContext,
    name: &'static str,
    format: &str,
    kind: &str,
    mark: Option<&str>,
) -> Section {
    let mut section = Section::new(name);
    let path = format!(
        "/v1/poll?topic={}&from=last:20{format}",
        with_topic("", &context.topic)
    );
    let limit = context.limit();
    let response = match context.probe.get(&path, limit).await {
        Ok(response) => response,
        Err(silence) => {
            section.find(Fault::Unreachable, silence.to_string());
            return section;
        }
    };
    let text = String::from_utf8_lossy(&response.body);
    match (response.status, response.refusal()) {
        (200, _) => {
            section.time("answer", response.whole);
            let wanted = mark.unwrap_or(kind);
            if !text.contains(wanted) && (mark.is_some() || !text.is_empty()) {
                let what = "the response lacks the message that was just acknowledged: does a \
                            cache hold a stale response?";
                section.find(Fault::Buffering, what);
            }
        }
        (_, Some((code, detail))) => {
            section.find(Fault::Refused, format!("{code}: {detail}"));
        }
        // An HTML error response has no error code.
        (status @ (401 | 403), None) => {
            let what =
                format!("responded with HTTP {status}: set a token (FANFARE_TOKEN, --token-file)");
            section.find(Fault::Refused, what);
        }
        (status, None) => section.find(Fault::Unreachable, format!("responded with HTTP {status}")),
    }
    section
}

/// Checks that a waiting long poll receives a message promptly.
async fn long_poll(context: &CheckContext) -> Section {
    let mut section = Section::new("longpoll");
    if let Some(why) = &context.publish_error {
        let text = format!("whether it responds at once, because publishing is refused ({why})");
        section.skip(text);
        return section;
    }
    let topic = with_topic("", &context.topic);
    let limit = context.limit();
    let at = context
        .probe
        .get(&format!("/v1/poll?topic={topic}&from=latest"), limit)
        .await;
    let cursor = at.ok().and_then(|at| {
        let json: serde_json::Value = serde_json::from_slice(&at.body).ok()?;
        Some(json["cursor"].as_str()?.to_owned())
    });
    let Some(cursor) = cursor else {
        section.find(Fault::Unreachable, "the response to a poll has no cursor");
        return section;
    };
    let mark = context.mark();
    let path = format!("/v1/poll?topic={topic}&cursor={cursor}&wait=20");
    let polled = context.probe.get(&path, Duration::from_secs(20) + limit);
    let published = async {
        // Give the poll time to reach the node. If it arrives later, it still gets the message.
        context.clock.sleep(Duration::from_millis(200)).await;
        context.publish(&mark).await.map(|_| context.clock.now())
    };
    let began = context.clock.now();
    let (response, acked) = tokio::join!(polled, published);
    match (response, acked) {
        (_, Err(why)) => section.skip(format!("whether it responds at once ({why})")),
        (Ok(response), Ok(acked)) if response.status == 200 => {
            let came = began.saturating_add(response.whole);
            let late = came.saturating_sub(acked);
            section.time("message", late);
            if late > context.within {
                let what = format!(
                    "the response came {} after the message was acknowledged",
                    shown(late)
                );
                section.find(Fault::Buffering, what);
            }
        }
        (Ok(response), Ok(_)) => match response.refusal() {
            Some((code, detail)) => section.find(Fault::Refused, format!("{code}: {detail}")),
            None => {
                let what = format!(
                    "responded with HTTP {} after {}",
                    response.status,
                    shown(response.whole)
                );
                section.find(Fault::IdleCut, what);
            }
        },
        (Err(Silence::Late), Ok(_)) => {
            section.find(
                Fault::Buffering,
                "no response arrived, although a message was acknowledged",
            );
        }
        (Err(silence), Ok(_)) => section.find(Fault::IdleCut, silence.to_string()),
    }
    section
}

/// Checks a gRPC subscription, if an address was given.
async fn check_grpc(
    context: &CheckContext,
    machine: Machine,
    grpc: Option<Address>,
) -> Option<Section> {
    let address = grpc?;
    let mut section = Section::new("grpc");
    let certificate = certificate_of(&machine, &address, context.within).await;
    note_expiry(certificate, context, &mut section);
    let options = SubscribeOptions {
        transports: vec![Transport::Grpc],
        heartbeat: Duration::from_secs(5),
        first_contact: Some(context.within),
        ..SubscribeOptions::new(vec![context.topic.clone()])
    };
    let endpoints = Endpoints {
        edges: Vec::new(),
        grpc: vec![address],
    };
    let mut subscriber = Subscriber::new(machine, endpoints, options);
    let began = context.clock.now();
    let attached = tokio::select! { biased;
        event = subscriber.next() => event,
        () = context.clock.sleep(context.within * 3) => {
            section.find(Fault::Buffering, "the connection stays silent");
            return Some(section);
        }
    };
    match attached {
        Ok(Event::Attached(_)) => {
            section.time("first bytes", context.clock.now().saturating_sub(began));
        }
        Ok(Event::Resuming { why, .. }) => {
            section.find(Fault::Unreachable, why.to_string());
            return Some(section);
        }
        Err(stopped) => {
            let fault = match &stopped {
                Stopped::Told(_) => Fault::Refused,
                Stopped::NoTopics | Stopped::NoAddress(_) | Stopped::Unreachable(_) => {
                    Fault::Unreachable
                }
            };
            section.find(fault, stopped.to_string());
            return Some(section);
        }
        Ok(Event::Message(_) | Event::Gap(_) | Event::TopicEnded(_)) => {}
    }
    let mark = context.mark();
    if let Err(why) = context.publish(&mark).await {
        section.skip(format!("whether a message arrives at once ({why})"));
        return Some(section);
    }
    let acked = context.clock.now();
    let received = async {
        loop {
            match subscriber.next().await {
                Ok(Event::Message(message)) if message.message.content.payload == mark => {
                    return Ok(());
                }
                Ok(Event::Resuming { why, .. }) => return Err(why.to_string()),
                Ok(_) => {}
                Err(stopped) => return Err(stopped.to_string()),
            }
        }
    };
    tokio::select! { biased;
        received = received => match received {
            Ok(()) => section.time("message", context.clock.now().saturating_sub(acked)),
            Err(why) => section.find(Fault::IdleCut, why),
        },
        () = context.clock.sleep(context.within) => {
            let what = format!("no message arrived within {} of its acknowledgement", shown(context.within));
            section.find(Fault::Buffering, what);
        }
    }
    Some(section)
}
