//! `POST /events` and `POST /batch_events`.

use std::time::Duration;

use fanfare_core::code::Outcome;
use fanfare_core::message::{Ack, Draft};
use fanfare_core::receipt::Refusal;
use fanfare_edge::publish::Published;
use serde_json::{Value, json};

use super::events::{self, Trigger};
use super::{Request, channels};

/// This is below the 5 s after which the Python SDK gives up, so that it receives the outcome.
const TIMEOUT: Duration = Duration::from_millis(4_500);

pub(super) async fn trigger(request: Request) -> Result<Value, Refusal> {
    let triggers = events::decode(request.app.id(), &request.body)?;
    publish(&request, &triggers, |_, channel| channel.to_owned()).await?;
    let Some(infos) = describe(&request, &triggers).await else {
        return Ok(json!({}));
    };
    let names = triggers.iter().map(|trigger| trigger.channel.name());
    Ok(json!({"channels": Value::from_iter(names.zip(infos))}))
}

pub(super) async fn trigger_batch(request: Request) -> Result<Value, Refusal> {
    let triggers = events::decode_batch(request.app.id(), &request.body)?;
    publish(&request, &triggers, |index, channel| {
        format!("{channel} (batch[{index}])")
    })
    .await?;
    Ok(match describe(&request, &triggers).await {
        Some(infos) => json!({"batch": infos}),
        None => json!({}),
    })
}

/// Publishes in order for each channel. `label` names a failed event by its index and channel.
async fn publish(
    request: &Request,
    triggers: &[Trigger],
    label: fn(usize, &str) -> String,
) -> Result<(), Refusal> {
    // Like any other invalid event, one that is too large refuses the whole request.
    for (index, trigger) in triggers.iter().enumerate() {
        let (channel, size) = (&trigger.channel, trigger.content.payload.len());
        let checked = request
            .call
            .gateway()
            .check_data_size(channel.topic(), size);
        checked.map_err(|why| {
            let event = label(index, &channel.name());
            Refusal::new(why.code, format!("{event}: {}", why.detail))
        })?;
    }
    let stream = request.call.edge().publish_stream(&request.principal);
    let clock = &request.call.edge().deps().clock;
    // A request that began late could be stored only in part, and its retry would repeat that part.
    let deadline = stream.limit_wait(TIMEOUT / 2) + TIMEOUT;
    let topic = triggers.first().map(|first| first.channel.topic());
    let begun = stream.begin(triggers.len() as u64, 0, topic).await?;
    stream.limit_wait(TIMEOUT);
    let mut pending = Vec::with_capacity(triggers.len());
    for Trigger {
        channel, content, ..
    } in triggers
    {
        let draft = Draft {
            topic: channel.topic().clone(),
            content: content.clone(),
            key: None,
            key_age_ms: 0,
            ack: Ack::Committed,
            expect: None,
        };
        let room = stream.reserve_next(&draft, true).await;
        let left = deadline.saturating_sub(clock.now()).max(TIMEOUT / 4);
        pending.push(room.map_or_else(Published::refused, |room| {
            stream.submit(&request.principal.rights, room, draft, left, true)
        }));
    }
    drop(begun);
    let mut failures = Vec::new();
    for (index, published) in pending.into_iter().enumerate() {
        if let Err(why) = published.await {
            failures.push((label(index, &triggers[index].channel.name()), why));
        }
    }
    summarize(&failures, triggers.len()).map_or(Ok(()), Err)
}

/// Combines failures into one error that names them all. An unknown outcome decides the status.
fn summarize(failures: &[(String, Refusal)], total: usize) -> Option<Refusal> {
    let is_unknown = |why: &Refusal| why.outcome == Outcome::Unknown;
    let mut summary = failures
        .iter()
        .min_by_key(|(_, why)| !is_unknown(why))?
        .1
        .clone();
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
