//! `POST /events` and `POST /batch_events`.

use std::time::Duration;

use fanfare_core::code::Outcome;
use fanfare_core::message::{Ack, Draft};
use fanfare_core::receipt::{Receipt, Refusal};
use serde_json::{Value, json};

use super::events::{self, Trigger};
use super::{Failure, Request, channels};
use crate::messages::{Messages, with_delay};

/// The time for being admitted, and then again for being stored. It is below the 5 s after which the
/// Python SDK gives up, so that the SDK receives the outcome unless both steps are slow.
const TIMEOUT: Duration = Duration::from_millis(4_500);

pub(super) async fn trigger(request: Request) -> Result<Value, Failure> {
    let triggers = events::decode(request.app.id(), &request.body)?;
    publish(&request, &triggers, Naming::Channel).await?;
    let Some(infos) = describe(&request, &triggers).await else {
        return Ok(json!({}));
    };
    let names = triggers.iter().map(|trigger| trigger.channel.name());
    Ok(json!({"channels": Value::from_iter(names.zip(infos))}))
}

pub(super) async fn trigger_batch(request: Request) -> Result<Value, Failure> {
    let triggers = events::decode_batch(request.app.id(), &request.body)?;
    publish(&request, &triggers, Naming::Index).await?;
    Ok(match describe(&request, &triggers).await {
        Some(infos) => json!({"batch": infos}),
        None => json!({}),
    })
}

/// How an error identifies the events of a request.
#[derive(Clone, Copy)]
enum Naming {
    Channel,
    Index,
}

impl Naming {
    fn label(self, index: usize, trigger: &Trigger) -> String {
        match self {
            Self::Channel => trigger.channel.name().to_string(),
            Self::Index => format!("{} (batch[{index}])", trigger.channel.name()),
        }
    }

    fn id(self, index: usize, trigger: &Trigger) -> Value {
        match self {
            Self::Channel => self.label(index, trigger).into(),
            Self::Index => index.into(),
        }
    }
}

/// Publishes in order for each channel.
async fn publish(request: &Request, triggers: &[Trigger], naming: Naming) -> Result<(), Failure> {
    // Like any other invalid event, one that is too large refuses the whole request.
    for (index, trigger) in triggers.iter().enumerate() {
        let (topic, size) = (trigger.channel.topic(), trigger.content.payload.len());
        let checked = request.call.gateway().check_data_size(topic, size);
        checked.map_err(|why| {
            let event = naming.label(index, trigger);
            Refusal::new(why.code, format!("{event}: {}", why.detail))
        })?;
    }
    let results = store(request, triggers).await.map_err(with_delay)?;
    if results.iter().all(Result::is_ok) {
        return Ok(());
    }
    let (mut stored, mut failures) = (Vec::new(), Vec::new());
    for (index, (trigger, result)) in triggers.iter().zip(results).enumerate() {
        match result {
            Ok(_) => stored.push(naming.id(index, trigger)),
            Err(why) => failures.push((naming.label(index, trigger), why)),
        }
    }
    match summarize(&failures, triggers.len()) {
        Some(why) if stored.is_empty() => Err(why.into()),
        Some(why) => Err(Failure::Partial {
            why: Box::new(why),
            stored,
        }),
        None => Ok(()),
    }
}

/// Returns the result of each event, unless the request is refused before it has sent any.
async fn store(
    request: &Request,
    triggers: &[Trigger],
) -> Result<Vec<Result<Receipt, Refusal>>, Refusal> {
    let edge = request.call.edge();
    let stream = edge.publish_stream(&request.principal);
    stream.limit_wait(TIMEOUT);
    let topic = triggers.first().map(|first| first.channel.topic());
    let begun = stream.begin(triggers.len() as u64, 0, topic).await?;
    let (rights, clock) = (&request.principal.rights, &*edge.deps().clock);
    let mut messages = Messages::new(stream, rights, clock, TIMEOUT);
    for (index, trigger) in triggers.iter().enumerate() {
        let draft = Draft {
            topic: trigger.channel.topic().clone(),
            content: trigger.content.clone(),
            key: None,
            key_age_ms: 0,
            ack: Ack::Committed,
            expect: None,
        };
        // A rate limit that has refused the first event could admit a later one, and split the request.
        if let Some(why) = messages.submit(draft).await.filter(|_| index == 0) {
            return Err(why.clone());
        }
    }
    drop(begun);
    Ok(messages.finish().await)
}

/// Combines failures into one error that names them all. An unknown outcome decides the status. The
/// error has a delay only if nothing can have been stored.
fn summarize(failures: &[(String, Refusal)], total: usize) -> Option<Refusal> {
    let is_unknown = |why: &Refusal| why.outcome == Outcome::Unknown;
    let first = failures.iter().min_by_key(|(_, why)| !is_unknown(why))?;
    let mut summary = with_delay(first.1.clone());
    for (unknown, heading) in [(true, "possibly stored"), (false, "not stored")] {
        let matching = failures
            .iter()
            .filter(|(_, why)| is_unknown(why) == unknown);
        let labels = Vec::from_iter(matching.map(|(label, _)| label.as_str()));
        if !labels.is_empty() {
            summary.detail += &format!("; {heading}: {}", labels.join(", "));
        }
    }
    if failures.len() < total {
        summary.detail += "; the others were stored";
    }
    if failures.len() < total || is_unknown(&summary) {
        summary.retry_after_ms = None;
    }
    Some(summary)
}

/// Returns the attributes for each event, if any event asks for some.
async fn describe(request: &Request, triggers: &[Trigger]) -> Option<Vec<Value>> {
    triggers.iter().find_map(|trigger| trigger.info)?;
    let wanted = Vec::from_iter(
        triggers
            .iter()
            .map(|one| (one.channel.clone(), one.info.unwrap_or_default())),
    );
    // The events are stored, so an error would only make the backend publish them again.
    let infos = channels::describe(request, wanted).await;
    Some(infos.unwrap_or_else(|_| vec![json!({}); triggers.len()]))
}

#[cfg(test)]
mod tests;
