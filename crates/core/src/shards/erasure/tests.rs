use super::*;
use crate::testing::topic;

const EMPTY: Occupancy = Occupancy {
    is_occupied: false,
    has_departures: false,
    has_backlog: false,
};

fn acme() -> ShardErasure {
    ShardErasure::new("t.acme".parse().unwrap())
}

/// Makes a step at this second. Returns the pattern that was asked for, and what follows.
fn step(
    erasure: &mut ShardErasure,
    second: u64,
    next: Option<&str>,
    rooms: Occupancy,
) -> (String, Next) {
    let now = Duration::from_secs(second);
    let pattern = erasure.request(now).pattern().unwrap();
    let step = EraseStep {
        deleted: 0,
        next: next.map(topic),
        rooms,
    };
    (pattern.to_string(), erasure.on_step(step, now))
}

#[test]
fn the_last_walk_begins_after_the_revocation_has_reached_every_session() {
    let mut erasure = acme();
    assert_eq!(
        step(&mut erasure, 4, Some("t.acme.m"), EMPTY).1,
        Next::Continue
    );
    assert_eq!(step(&mut erasure, 6, None, EMPTY).1, Next::Pause);
    let last = step(&mut erasure, 7, None, EMPTY);
    assert_eq!(last, ("t.acme.>".to_owned(), Next::Continue));
    let events = step(&mut erasure, 7, None, EMPTY);
    assert_eq!(
        events,
        ("$events.t.acme.>".to_owned(), Next::Finished(EMPTY))
    );
}

#[test]
fn rooms_and_hooks_delay_the_deletion_of_events_for_twenty_seconds() {
    let (is_occupied, has_departures, has_backlog) = (true, true, true);
    for rooms in [
        Occupancy {
            is_occupied,
            ..EMPTY
        },
        Occupancy {
            has_departures,
            ..EMPTY
        },
        Occupancy {
            has_backlog,
            ..EMPTY
        },
    ] {
        let mut erasure = acme();
        assert_eq!(step(&mut erasure, 19, None, rooms).1, Next::Pause);
        assert_eq!(step(&mut erasure, 20, None, rooms).1, Next::Continue);
        // A member that has left since may have its event behind the walk.
        assert_eq!(step(&mut erasure, 20, None, EMPTY).1, Next::Finished(rooms));
    }
}

#[test]
fn a_step_ends_with_the_shorter_read_that_stopped_inside_the_tenant() {
    let read = |names: &[&str], next: Option<&str>| Names {
        names: names.iter().copied().map(topic).collect(),
        next: next.map(topic),
    };
    let merge = |rows, streams| Names::merge([rows, streams], &"t.a.>".parse().unwrap());
    let rows = read(&["t.a.1", "t.a.4"], Some("t.a.4"));
    assert_eq!(
        merge(rows, read(&["t.a.1", "t.a.2"], Some("t.a.2"))),
        read(&["t.a.1", "t.a.2"], Some("t.a.2"))
    );
    let streams = read(&["t.a.9", "t.a2.x"], Some("t.a2.x"));
    assert_eq!(
        merge(read(&["t.a.4"], None), streams),
        read(&["t.a.4", "t.a.9"], None)
    );
}
