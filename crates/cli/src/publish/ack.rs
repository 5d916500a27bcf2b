//! Formats the acknowledgements that `fanfare pub` prints.

use std::time::Duration;

use fanfare_client::Acked;
use fanfare_core::receipt::Reached;
use serde_json::json;

/// Formats an acknowledgement.
pub(super) fn shown(acked: &Acked, end_after: Option<Duration>, json: bool) -> String {
    if json {
        let mut line = json!({
            "topic": acked.topic.as_str(),
            "class": acked.class.as_ref().map(|class| class.as_str()),
            "reached": acked.reached.as_str(),
            "duplicate": acked.duplicate,
        });
        if let Some(position) = acked.position {
            line["position"] = json!(position.to_string());
        }
        if let Some(ms) = acked.dedup_remaining_ms {
            line["dedup"] = json!({ "remaining_ms": ms });
        }
        if let Some(after) = end_after {
            line["end_after_ms"] = json!(fanfare_core::millis(after));
        }
        return line.to_string();
    }
    let mut text = match acked.position {
        Some(position) => position.to_string(),
        None => "taken".to_owned(),
    };
    if acked.duplicate {
        text.push_str(" duplicate");
    }
    if acked.reached.known() == Some(Reached::Ephemeral) {
        text.push_str(" ephemeral");
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_ack_is_printed_as_a_position() {
        let json = br#"{"topic":"news","position":"7-42","class":"durable","reached":"durable","duplicate":true,"dedup":{"remaining_ms":5},"end_after_ms":30000}"#;
        let acked = Acked::read(json).unwrap();
        let end_after = Some(Duration::from_secs(30));
        assert_eq!(shown(&acked, end_after, false), "7-42 duplicate");
        let line: serde_json::Value =
            serde_json::from_str(&shown(&acked, end_after, true)).unwrap();
        assert_eq!(
            line,
            serde_json::from_slice::<serde_json::Value>(json).unwrap()
        );
    }
}
