use super::*;
use crate::testing::cut;

const S: Duration = Duration::from_secs(1);

fn server_error(json: &str) -> Ending {
    ServerError::from_http(503, json.as_bytes()).into()
}

fn waits(next: Next) -> Duration {
    match next {
        Next::Again { after, .. } => after,
        Next::GiveUp => panic!("gave up"),
    }
}

#[test]
fn credentials_are_renewed_once_before_giving_up() {
    let expired = server_error(r#"{"code":"token_expired"}"#);
    let mut reconnect = ReconnectPolicy::default();
    assert!(matches!(
        reconnect.on_end(&expired, S, 0),
        Next::Again { renew: true, .. }
    ));
    assert_eq!(reconnect.on_end(&expired, S, 0), Next::GiveUp);
    reconnect.on_good(S);
    assert!(matches!(
        reconnect.on_end(&expired, 2 * S, 0),
        Next::Again { renew: true, .. }
    ));
}

#[test]
fn a_long_back_off_leaves_room_for_a_last_attempt() {
    let wait = |now, after| wait_before(10 * S, now, after, &cut());
    assert_eq!(wait(S, 2 * S), Some(2 * S));
    assert_eq!(wait(S, 30 * S), Some(17 * S / 2));
    assert_eq!(wait(19 * S / 2, 30 * S), None);
    let busy = server_error(r#"{"code":"overloaded","retry_after_ms":20000}"#);
    assert_eq!(wait_before(10 * S, S, 21 * S, &busy), None);
}

#[test]
fn without_a_network_it_tries_every_second() {
    let offline = Ending::NotConnected("n1:80: Network is unreachable (os error 101)".into());
    let mut reconnect = ReconnectPolicy::among(1);
    for chance in 0..100 {
        let after = waits(reconnect.on_end(&offline, S, chance * 7_919));
        assert!(S / 2 < after && after <= S, "{after:?}");
    }
}
