//! Checks for idle timeouts in proxies. Each stream is tested with the default heartbeat, which
//! must keep it open, and with the longest one, which reveals the proxy's timeout.

use std::time::Duration;

use fanfare_client::probe::{Flow, Shut, Waited};
use fanfare_core::limit::DEFAULT_HEARTBEAT;

use super::advice::Fault;
use super::report::{Section, shown};
use super::streams::CheckContext;

/// The longest heartbeat interval that a node accepts.
const MAX_HEARTBEAT: Duration = Duration::from_secs(55);
/// The long poll duration that is documented as safe behind proxies.
const LONG_POLL_WAIT: Duration = Duration::from_secs(25);

/// Keeps idle streams of one transport open for `duration`, and reports whether they survive.
pub(super) async fn watch(context: CheckContext, flow: Flow, duration: Duration) -> Section {
    let usual = hold_open(&context, flow, DEFAULT_HEARTBEAT, duration);
    let longest = hold_open(&context, flow, MAX_HEARTBEAT, duration);
    let (usual, longest) = tokio::join!(usual, longest);
    let mut section = Section::new(flow.name());
    let kept = usual.is_ok();
    match usual {
        Ok(()) => section.time("stayed open", duration),
        Err(cut) => {
            let what = format!(
                "cut after {} though heartbeats came every {}: {}",
                shown(cut.after),
                shown(DEFAULT_HEARTBEAT),
                cut.how
            );
            section.find(cut.fault, what);
        }
    }
    match longest {
        Err(cut) if kept && cut.fault == Fault::IdleCut => section.notes.push(format!(
            "cut after {} of silence: keep heartbeats more frequent than that",
            shown(cut.quiet)
        )),
        Ok(()) | Err(_) => {}
    }
    section
}

/// How a stream failed.
struct StreamFailure {
    fault: Fault,
    after: Duration,
    /// How long the stream was idle before it failed.
    quiet: Duration,
    how: String,
}

/// Holds a stream open for `duration`, then checks that it still delivers a message.
async fn hold_open(
    context: &CheckContext,
    flow: Flow,
    beat: Duration,
    duration: Duration,
) -> Result<(), StreamFailure> {
    let began = context.clock.now();
    let end = began.saturating_add(duration);
    let mut live = context.probe.stream(flow, &context.topic, beat);
    let ended = |live: &fanfare_client::probe::Live, fault, how: String| {
        let now = context.clock.now();
        StreamFailure {
            fault,
            after: now.saturating_sub(began),
            quiet: now.saturating_sub(live.heard_at()),
            how,
        }
    };
    while context.clock.now() < end {
        let late = live
            .heard_at()
            .saturating_add(beat + context.within.max(Duration::from_secs(3)));
        match live.more(late.min(end)).await {
            Waited::Heard(_) => {}
            Waited::Late if context.clock.now() >= end => {}
            Waited::Late => {
                let how = "nothing arrives, not even heartbeats".to_owned();
                return Err(ended(&live, Fault::Buffering, how));
            }
            Waited::Shut(shut) => {
                return check_close(shut).map_err(|how| ended(&live, Fault::IdleCut, how));
            }
        }
    }
    let mark = context.mark();
    if context.publish(&mark).await.is_err() {
        return Ok(());
    }
    match live.text(&mark, context.after(context.within)).await {
        Waited::Heard(_) => Ok(()),
        Waited::Late => {
            let how = "it is open, but an acknowledged message does not arrive".to_owned();
            Err(ended(&live, Fault::Buffering, how))
        }
        Waited::Shut(shut) => check_close(shut).map_err(|how| ended(&live, Fault::IdleCut, how)),
    }
}

/// Returns an error unless the node itself ended the stream, which is not the proxy's fault.
fn check_close(shut: Shut) -> Result<(), String> {
    match shut {
        Shut::Told(_) => Ok(()),
        Shut::Cut(how) => Err(how),
        Shut::Silence(silence) => Err(silence.to_string()),
        Shut::Answered(response) => Err(format!("responded with HTTP {}", response.status)),
    }
}

/// Checks that an idle long poll is not cut off by a request timeout.
pub(super) async fn poll(context: CheckContext, topic: String, duration: Duration) -> Section {
    let mut section = Section::new("longpoll");
    let wait = LONG_POLL_WAIT.min(duration).as_secs().max(1);
    let path = format!("/v1/poll?topic={topic}&from=latest&wait={wait}");
    let limit = Duration::from_secs(wait) + context.within + Duration::from_secs(10);
    match context.probe.get(&path, limit).await {
        Ok(response) if response.status == 200 && response.ours => {
            section.time("empty poll", response.whole);
        }
        Ok(response) if response.ours => {
            let (code, detail) = response.refusal().unwrap_or_default();
            section.skip(format!("a long poll of {wait} s ({code}: {detail})"));
        }
        Ok(response) => {
            let what = format!(
                "a poll with wait={wait} got {} after {}, not from the node",
                response.status,
                shown(response.whole)
            );
            section.find(Fault::IdleCut, what);
        }
        Err(silence) => {
            let what = format!("a poll with wait={wait} failed: {silence}");
            section.find(Fault::IdleCut, what);
        }
    }
    section
}
