use fanfare_core::position::Position;
use tonic_types::{RpcStatusExt as _, StatusExt as _};

use super::*;

#[test]
fn a_refusal_reaches_the_client_unchanged() {
    for code in Code::ALL {
        for plain in [
            Refusal::new(*code, "why"),
            Refusal::for_publish(*code, "why"),
        ] {
            let full = Refusal {
                head: Some(Position::new(7, 42)),
                ..plain
                    .clone()
                    .field("expect")
                    .topic("news".parse().unwrap())
                    .retry_after(1500)
            };
            for refusal in [plain, full] {
                let status = status(&refusal, "r-1");
                assert_eq!(status.code(), grpc_code(*code));
                let details = status.get_error_details();
                assert_eq!(
                    parse_refusal(&details, status.message()),
                    Some(refusal.clone())
                );
                assert_eq!(details.request_info().unwrap().request_id, "r-1");
                let message = rpc_status(&refusal, "");
                let details = message.get_error_details();
                assert_eq!(parse_refusal(&details, &message.message), Some(refusal));
            }
        }
    }
}

#[test]
fn reasons_are_upper_case_and_name_the_field() {
    let refusal = Refusal::for_publish(Code::NoQuorum, "").field("draft.key");
    let status = status(&refusal, "");
    let details = status.get_error_details();
    let info = details.error_info().unwrap();
    assert_eq!(
        (info.reason.as_str(), info.domain.as_str()),
        ("NO_QUORUM", "fanfare")
    );
    assert_eq!(info.metadata["advice"], "retry_later");
    let violations = &details.bad_request().unwrap().field_violations;
    assert_eq!(violations[0].field, "draft.key");
}
