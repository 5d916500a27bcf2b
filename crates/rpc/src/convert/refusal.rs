//! Converts refusals to and from gRPC statuses (protocol sections 9 and 11). The `google.rpc`
//! details carry the protocol's error code, the outcome, the advice and the invalid field.

use std::collections::HashMap;
use std::time::Duration;

use fanfare_types::code::{Advice, Code, Outcome, WireCode};
use fanfare_types::end::EndReason;
use fanfare_types::position::Position;
use fanfare_types::receipt::Refusal;
use prost::Message as _;
use prost_types::Any;
use tonic_types::{BadRequest, ErrorDetails, ErrorInfo, RequestInfo, RetryInfo, pb};

use super::wire::Wire;
use super::{Malformed, topic};

/// The domain of every `ErrorInfo` that fanfare sends.
pub(crate) const DOMAIN: &str = "fanfare";

/// Returns the canonical gRPC code.
pub(crate) fn grpc_code(code: Code) -> tonic::Code {
    tonic::Code::from(code.grpc() as i32)
}

fn details(refusal: &Refusal, request_id: &str) -> Vec<Any> {
    let Refusal {
        code,
        outcome,
        detail,
        field,
        topic,
        head,
        retry_after_ms,
        end,
        value,
    } = refusal;
    let metadata = [
        ("outcome", Some(outcome.as_str().to_owned())),
        ("advice", Some(code.advice(*outcome).as_str().to_owned())),
        ("field", field.clone()),
        ("topic", topic.as_ref().map(|name| name.as_str().to_owned())),
        ("head", head.map(|head| head.to_string())),
        ("end", end.map(|end| end.as_str().to_owned())),
        (code.value_member(), value.as_ref().map(ToString::to_string)),
    ];
    let metadata: HashMap<_, _> = metadata
        .into_iter()
        .filter_map(|(key, value)| Some((key.to_owned(), value?)))
        .collect();
    let reason = refusal.wire_code().as_str().to_ascii_uppercase();
    let info = ErrorInfo::new(reason, DOMAIN, metadata);
    let mut details = Vec::with_capacity(4);
    if let Some(ms) = retry_after_ms {
        let retry = RetryInfo::new(Some(Duration::from_millis(*ms)));
        details.push(any(RetryInfo::TYPE_URL, &pb::RetryInfo::from(retry)));
    }
    details.push(any(ErrorInfo::TYPE_URL, &pb::ErrorInfo::from(info)));
    if let Some(field) = field {
        let bad = BadRequest::with_violation(field, detail);
        details.push(any(BadRequest::TYPE_URL, &pb::BadRequest::from(bad)));
    }
    if !request_id.is_empty() {
        let request = RequestInfo::new(request_id, "");
        details.push(any(RequestInfo::TYPE_URL, &pb::RequestInfo::from(request)));
    }
    details
}

fn any(type_url: &str, detail: &impl prost::Message) -> Any {
    Any {
        type_url: type_url.to_owned(),
        value: detail.encode_to_vec(),
    }
}

/// Returns the status for a refused call.
pub(crate) fn status(refusal: &Refusal, request_id: &str) -> tonic::Status {
    // The details of a status are a complete `google.rpc.Status`.
    let details = rpc_status(refusal, request_id).encode_to_vec();
    tonic::Status::with_details(grpc_code(refusal.code), text(refusal), details.into())
}

/// Returns the status as a protobuf message, for one draft of a publish stream.
pub(crate) fn rpc_status(refusal: &Refusal, request_id: &str) -> pb::Status {
    pb::Status {
        code: grpc_code(refusal.code).into(),
        message: text(refusal).to_owned(),
        details: details(refusal, request_id),
    }
}

fn text(refusal: &Refusal) -> &str {
    match refusal.detail.as_str() {
        "" => refusal.wire_code().title(),
        detail => detail,
    }
}

/// Decodes a refusal. Returns `None` if the status has no fanfare details, in which case the
/// outcome of a publish is unknown.
pub(crate) fn parse_refusal(details: &ErrorDetails, message: &str) -> Option<Refusal> {
    let info = details.error_info().filter(|info| info.domain == DOMAIN)?;
    let code = WireCode::by_name(&info.reason.to_ascii_lowercase())?;
    let end = info.metadata.get("end").map_or("", String::as_str);
    let value = info.metadata.get(code.base().value_member());
    let outcome = match info.metadata.get("outcome").map(String::as_str) {
        Some("not_placed") => Outcome::NotPlaced,
        Some("none") => Outcome::None,
        _ => Outcome::Unknown,
    };
    let retry = details.retry_info().and_then(|retry| retry.retry_delay);
    Some(Refusal {
        code: code.base(),
        outcome,
        detail: message.to_owned(),
        field: info.metadata.get("field").cloned(),
        topic: info
            .metadata
            .get("topic")
            .and_then(|name| topic(name, "topic").ok()),
        head: info.metadata.get("head").and_then(|head| head.parse().ok()),
        retry_after_ms: retry.and_then(|delay| u64::try_from(delay.as_millis()).ok()),
        end: (code == WireCode::TopicEnded).then(|| EndReason::received(end)),
        value: value.and_then(|at| at.parse::<Position>().ok().map(Box::new)),
    })
}

impl Wire<String> for Code {
    fn to_wire(&self) -> String {
        self.as_str().to_owned()
    }

    /// Decodes an unknown code from a newer node as `internal`. The outcome is kept, so that the
    /// client does not conclude more from the refusal than it should.
    fn from_wire(raw: String) -> Result<Self, Malformed> {
        Ok(Self::by_name(&raw).unwrap_or(Self::Internal))
    }
}

/// Implements [`Wire`] for enums that are encoded by the names that `core` gives them.
macro_rules! named {
    ($($core:ident { $($name:ident),* })*) => { $(
        impl Wire<String> for $core {
            fn to_wire(&self) -> String {
                self.as_str().to_owned()
            }

            fn from_wire(raw: String) -> Result<Self, Malformed> {
                let known = [$(Self::$name),*].into_iter().find(|one| one.as_str() == raw);
                known.ok_or(Malformed::unknown(""))
            }
        }
    )* };
}

named! {
    Advice { GiveUp, RetryLater, RetrySameKey, Reroute, Reauthenticate }
    Outcome { None, NotPlaced, Unknown }
}

#[cfg(test)]
mod tests;
