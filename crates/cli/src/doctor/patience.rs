//! Checks for idle timeouts in proxies. Each stream is tested with the default heartbeat, which
//! must keep it open, and with the longest one, which reveals the proxy's timeout.

use std::time::Duration;

use fanfare_client::probe::{Flow, Shut, Waited};

use super::advice::Fault;
use super::report::{Section, shown};
use super::streams::Ward;

/// The heartbeat interval that clients request by default.
const USUAL: Duration = Duration::from_secs(15);
/// The longest heartbeat interval that a node accepts.
const LONGEST: Duration = Duration::from_secs(55);
/// The long poll duration that is documented as safe behind proxies.
const WAIT: Duration = Duration::from_secs(25);

/// Keeps idle streams of one transport open for `patience`, and reports whether they survive.
pub(super) async fn watch(ward: Ward, flow: Flow, patience: Duration) -> Section {
    let usual = stays(&ward, flow, USUAL, patience);
    let longest = stays(&ward, flow, LONGEST, patience);
    let (usual, longest) = tokio::join!(usual, longest);
    let mut section = Section::default();
    let kept = usual.is_ok();
    match usual {
        Ok(()) => section.time("stayed open", patience),
        Err(cut) => {
            let what = format!(
                "cut after {} though heartbeats came every {}: {}",
                shown(cut.after),
                shown(USUAL),
                cut.how
            );
            section.find(cut.fault, flow.name(), what);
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
struct Ended {
    fault: Fault,
    after: Duration,
    /// How long the stream was idle before it failed.
    quiet: Duration,
    how: String,
}

/// Holds a stream open for `patience`, then checks that it still delivers a message.
async fn stays(ward: &Ward, flow: Flow, beat: Duration, patience: Duration) -> Result<(), Ended> {
    let began = ward.clock.now();
    let end = began.saturating_add(patience);
    let mut live = ward.probe.stream(flow, &ward.topic, beat);
    let ended = |live: &fanfare_client::probe::Live, fault, how: String| {
        let now = ward.clock.now();
        Ended {
            fault,
            after: now.saturating_sub(began),
            quiet: now.saturating_sub(live.heard_at()),
            how,
        }
    };
    while ward.clock.now() < end {
        let late = live
            .heard_at()
            .saturating_add(beat + ward.within.max(Duration::from_secs(3)));
        match live.more(late.min(end)).await {
            Waited::Heard(_) => {}
            Waited::Late if ward.clock.now() >= end => {}
            Waited::Late => {
                let how = "nothing arrives, not even heartbeats".to_owned();
                return Err(ended(&live, Fault::Buffering, how));
            }
            Waited::Shut(shut) => {
                return told(shut).map_err(|how| ended(&live, Fault::IdleCut, how));
            }
        }
    }
    let mark = ward.mark();
    if ward.publish(&mark).await.is_err() {
        return Ok(());
    }
    match live.text(&mark, ward.after(ward.within)).await {
        Waited::Heard(_) => Ok(()),
        Waited::Late => {
            let how = "it is open, but an acknowledged message does not arrive".to_owned();
            Err(ended(&live, Fault::Buffering, how))
        }
        Waited::Shut(shut) => told(shut).map_err(|how| ended(&live, Fault::IdleCut, how)),
    }
}

/// Returns an error unless the node itself ended the stream, which is not the proxy's fault.
fn told(shut: Shut) -> Result<(), String> {
    match shut {
        Shut::Told(_) => Ok(()),
        Shut::Cut(how) => Err(how),
        Shut::Silence(silence) => Err(silence.to_string()),
        Shut::Answered(answered) => Err(format!("answered with HTTP {}", answered.status)),
    }
}

/// Checks that an idle long poll is not cut off by a request timeout.
pub(super) async fn poll(ward: Ward, topic: String, patience: Duration) -> Section {
    let mut section = Section::default();
    let wait = WAIT.min(patience).as_secs().max(1);
    let path = format!("/v1/poll?topic={topic}&from=latest&wait={wait}");
    let limit = Duration::from_secs(wait) + ward.within + Duration::from_secs(10);
    match ward.probe.get(&path, limit).await {
        Ok(answered) if answered.status == 200 && answered.ours => {
            section.time("empty poll", answered.whole);
        }
        Ok(answered) if answered.ours => {
            let (code, detail) = answered.refusal().unwrap_or_default();
            section
                .not_made
                .push(format!("a long poll of {wait} s ({code}: {detail})"));
        }
        Ok(answered) => {
            let what = format!(
                "a poll with wait={wait} got {} after {}, not from the node",
                answered.status,
                shown(answered.whole)
            );
            section.find(Fault::IdleCut, "longpoll", what);
        }
        Err(silence) => {
            let what = format!("a poll with wait={wait} failed: {silence}");
            section.find(Fault::IdleCut, "longpoll", what);
        }
    }
    section
}
