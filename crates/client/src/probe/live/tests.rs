use super::*;

#[test]
fn a_disconnect_frame_is_distinguished_from_a_cut() {
    let text = "event: $disconnect\ndata: {\"type\":\"disconnect\",\"code\":\"draining\"}\n\n";
    assert_eq!(ended_by(text), Some("draining".to_owned()));
    assert_eq!(
        ended_by("data: {\"type\":\"message\",\"code\":\"x\"}"),
        None
    );
}
