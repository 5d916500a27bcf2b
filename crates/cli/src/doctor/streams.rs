//! Checks each stage of a stream: the connection, the first bytes, a message and a heartbeat.

use std::sync::Arc;
use std::time::Duration;

use fanfare_client::probe::{Flow, Live, Probe, Shut, Silence, Waited};
use fanfare_core::name::TopicName;
use fanfare_host::{Clock, Rng};

use super::advice::Fault;
use super::report::{Section, shown};

/// The shortest heartbeat interval that a node accepts.
const MIN_HEARTBEAT: Duration = Duration::from_secs(5);

/// The state shared by all checks.
#[derive(Clone)]
pub(super) struct CheckContext {
    pub(super) probe: Probe,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) rng: Arc<dyn Rng>,
    pub(super) topic: TopicName,
    /// Anything that takes longer than this counts as slow or buffered.
    pub(super) within: Duration,
    /// The reason why publishing failed, if it did.
    pub(super) publish_error: Option<String>,
}

impl CheckContext {
    pub(super) fn after(&self, time: Duration) -> Duration {
        self.clock.now().saturating_add(time)
    }

    /// Returns the timeout for a request.
    pub(super) fn limit(&self) -> Duration {
        self.within.max(Duration::from_secs(5)) * 2
    }

    /// Returns a unique payload for a test message.
    pub(super) fn mark(&self) -> String {
        format!("fanfare-doctor-{:016x}", self.rng.next_u64())
    }

    /// Publishes `mark` and returns the time until it was acknowledged.
    pub(super) async fn publish(&self, mark: &str) -> Result<Duration, String> {
        if let Some(why) = &self.publish_error {
            return Err(why.clone());
        }
        let response = self.probe.publish(&self.topic, mark, self.limit()).await;
        let response = response.map_err(|silence| silence.to_string())?;
        match response.status {
            200 => Ok(response.whole),
            status => Err(match response.refusal() {
                Some((code, detail)) => format!("{code}: {detail}"),
                None => format!("HTTP {status} without a code"),
            }),
        }
    }
}

/// Runs all checks on one stream, except the idle timeout check.
pub(super) async fn check(context: CheckContext, flow: Flow) -> (Section, Option<String>) {
    let mut section = Section::new(flow.name());
    let mut live = context.probe.stream(flow, &context.topic, MIN_HEARTBEAT);
    live_check(&context, flow, &mut live, &mut section).await;
    (section, live.proxy().map(ToOwned::to_owned))
}

async fn live_check(context: &CheckContext, flow: Flow, live: &mut Live, section: &mut Section) {
    let began = context.clock.now();
    // Wait three times the threshold, because a late response and no response are different faults.
    let first = live.first(context.after(context.within * 3)).await;
    match first {
        Waited::Heard(at) => {
            let took = at.saturating_sub(began);
            section.time("first bytes", took);
            if took > context.within {
                let what = format!("the first bytes took {}", shown(took));
                section.find(Fault::SlowFirstByte, what);
            }
        }
        Waited::Late => {}
        Waited::Shut(shut) => return record_close(section, flow, &shut, context, began),
    }
    if let Some(why) = &context.publish_error {
        if first == Waited::Late {
            let what = format!(
                "no part of the response arrived within {}",
                shown(context.within * 3)
            );
            section.find(Fault::Buffering, what);
        }
        let text =
            format!("whether a message arrives at once, because publishing is refused ({why})");
        section.skip(text);
    } else {
        // A stream from `latest` misses messages published before it is attached, so wait for
        // `subscribed`. If that is buffered, the message will be too, and is reported below.
        let attached = live.text("subscribed", context.after(context.within * 3));
        if let Waited::Shut(shut) = attached.await {
            return record_close(section, flow, &shut, context, began);
        }
        let mark = context.mark();
        match context.publish(&mark).await {
            Err(why) => section.skip(format!("whether a message arrives at once ({why})")),
            Ok(_) => {
                let acked = context.clock.now();
                match live.text(&mark, acked.saturating_add(context.within)).await {
                    Waited::Heard(at) => section.time("message", at.saturating_sub(acked)),
                    Waited::Late => {
                        let nothing = match first {
                            Waited::Late => "neither the first bytes nor the message",
                            Waited::Heard(_) | Waited::Shut(_) => "no message",
                        };
                        let what = format!(
                            "{nothing} arrived within {} of its acknowledgement",
                            shown(context.within)
                        );
                        return section.find(Fault::Buffering, what);
                    }
                    Waited::Shut(shut) => {
                        return record_close(section, flow, &shut, context, began);
                    }
                }
            }
        }
    }
    check_heartbeat(context, flow, live, section).await;
}

/// Waits for the first heartbeat, which is the first data after an idle period. Messages from the
/// other checks may arrive before it.
async fn check_heartbeat(
    context: &CheckContext,
    flow: Flow,
    live: &mut Live,
    section: &mut Section,
) {
    loop {
        let quiet_since = live.heard_at();
        let late = quiet_since.saturating_add(MIN_HEARTBEAT + context.within);
        match live.more(late.max(context.clock.now())).await {
            Waited::Heard(at) => {
                let silence = at.saturating_sub(quiet_since);
                if silence >= MIN_HEARTBEAT / 2 {
                    return section.time("heartbeat", silence);
                }
            }
            Waited::Late => {
                let what = format!(
                    "no heartbeat arrived within {}, though one is due every {}",
                    shown(MIN_HEARTBEAT + context.within),
                    shown(MIN_HEARTBEAT)
                );
                return section.find(Fault::Buffering, what);
            }
            Waited::Shut(shut) => return record_close(section, flow, &shut, context, quiet_since),
        }
    }
}

/// Records a finding for a stream that failed to open or was closed.
fn record_close(
    section: &mut Section,
    flow: Flow,
    shut: &Shut,
    context: &CheckContext,
    since: Duration,
) {
    let after = shown(context.clock.now().saturating_sub(since));
    match shut {
        Shut::Silence(Silence::NotConnected(why)) => {
            section.find(Fault::Unreachable, why.clone());
        }
        Shut::Silence(silence @ (Silence::Cut(_) | Silence::Late)) => {
            let fault = match flow {
                Flow::Ws => Fault::NoUpgrade,
                Flow::Sse | Flow::Tail => Fault::IdleCut,
            };
            section.find(fault, format!("{silence}, after {after}"));
        }
        Shut::Answered(response) => {
            let status = response.status;
            let refusal = response.refusal();
            let code = refusal.as_ref().map(|(code, _)| code.as_str());
            let (fault, what) = match (flow, code, response.ours) {
                // The handshake was valid when it was sent, so a proxy must have changed it.
                (Flow::Ws, Some("protocol_error"), _) => (
                    Fault::NoUpgrade,
                    "the handshake reached the node without its Upgrade header".to_owned(),
                ),
                (_, Some(code), true) => {
                    let detail = refusal.as_ref().map_or("", |(_, detail)| detail.as_str());
                    (Fault::Refused, format!("{code}: {detail}"))
                }
                (_, _, false) if matches!(status, 502..=504) => (
                    Fault::Unreachable,
                    format!("a proxy returns {status}: it cannot reach the node"),
                ),
                (Flow::Ws, _, _) => (
                    Fault::NoUpgrade,
                    format!("the handshake got HTTP {status}, not 101"),
                ),
                (Flow::Sse | Flow::Tail, _, _) => (
                    Fault::Unreachable,
                    format!("a server responds, but it is not fanfare (HTTP {status})"),
                ),
            };
            section.find(fault, what);
        }
        Shut::Cut(how) => {
            section.find(Fault::IdleCut, format!("cut after {after}: {how}"));
        }
        Shut::Told(code) => {
            let text = format!("the node ended the stream with `{code}`: fanfare errors {code}");
            section.skip(text);
        }
    }
}
