//! The JSON body of a request to a webhook (docs/webhooks.md).

use fanfare_types::gap::GapReason;
use fanfare_types::outbound::HookBody;

use crate::json::{
    Reason, ReceivedGap, put_begin, put_message, put_name, put_number, put_string_field, put_time,
};

/// Encodes a body. Its timestamp is `wall_ms` if it has no message.
pub fn body(hook: &str, body: &HookBody, wall_ms: u64) -> Vec<u8> {
    let first = match body {
        HookBody::Items { messages, .. } => messages.first(),
        HookBody::Lost { .. } | HookBody::Repaired { .. } => None,
    };
    let mut out = Vec::with_capacity(512);
    put_begin(&mut out, "items", None);
    put_name(&mut out, "timestamp");
    out.push(b'"');
    put_time(&mut out, first.map_or(wall_ms, |message| message.wall_ms));
    out.push(b'"');
    put_string_field(&mut out, "hook", hook);
    put_name(&mut out, "items");
    out.push(b'[');
    put_items(&mut out, body);
    out.extend_from_slice(b"]}");
    out
}

fn put_items(out: &mut Vec<u8>, body: &HookBody) {
    match body {
        HookBody::Items {
            topic,
            gap,
            messages,
        } => {
            if let Some(gap) = gap {
                ReceivedGap::new(topic.clone(), gap).put(out, None);
            }
            for message in messages {
                if out.last() != Some(&b'[') {
                    out.push(b',');
                }
                put_message(out, topic, message, None);
            }
        }
        HookBody::Lost { reason, missed, .. } => {
            put_begin(out, "gap", None);
            Reason::from(*reason).put(out);
            put_number(out, "missed", *missed);
            out.push(b'}');
        }
        HookBody::Repaired { .. } => {
            put_begin(out, "gap", None);
            Reason::from(GapReason::DataLoss).put(out);
            // Nobody knows the number, but receivers may rely on the field in every gap without a topic.
            put_number(out, "missed", 0);
            out.push(b'}');
        }
    }
}

#[cfg(test)]
mod tests;
