use super::*;

const fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

/// Returns the state of a leader with the default timeouts, after heartbeats at these times.
fn unanswered(heartbeats: &[u64]) -> Silence {
    let mut silence = Silence::new(ms(1_000), ms(2_000), ms(200));
    for at in heartbeats {
        silence.on_heartbeat(ms(*at));
    }
    silence
}

#[test]
fn a_running_leader_falls_silent_when_its_lease_ends_and_probes_later() {
    let silence = unanswered(&[200, 400, 600, 800, 1_000, 1_200]);
    for (now, contact, left) in [
        (999, Contact::Expected, 1),
        (1_000, Contact::Silent, 2_000),
        (3_000, Contact::Probing, 2_000),
        (5_500, Contact::Silent, 1_500),
    ] {
        assert_eq!(silence.contact(ms(now)), (contact, Some(ms(left))));
    }
}

#[test]
fn a_paused_leader_sends_as_many_heartbeats_as_a_running_one_before_it_falls_silent() {
    let mut silence = unanswered(&[1_300, 1_400, 1_600]);
    assert_eq!(silence.contact(ms(1_799)), (Contact::Expected, None));
    silence.on_heartbeat(ms(1_800));
    let expected = (Contact::Silent, Some(ms(2_000)));
    assert_eq!(silence.contact(ms(1_800)), expected);
}

#[test]
fn a_late_acknowledgement_ends_the_silence() {
    let mut silence = unanswered(&[200, 400, 600, 800]);
    silence.on_ack(ms(800));
    assert_eq!(silence.contact(ms(1_100)), (Contact::Expected, None));
}
