use super::*;

fn who(number: usize) -> PublisherId {
    PublisherId {
        subject: Some(Arc::from(format!("u{number}"))),
        ..PublisherId::default()
    }
}

fn at(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

#[test]
fn heavy_publishers_are_tracked_and_light_ones_evicted() {
    let publishers = Publishers::default();
    let send = |now, number| {
        let sent = publishers.sent_by(now, who(number));
        sent.lock().note(now, 100);
    };
    for number in 0..MAX_PUBLISHERS {
        send(at(100), number);
    }
    send(at(101), MAX_PUBLISHERS);
    send(at(101), MAX_PUBLISHERS + 1);
    let active = publishers.active(at(102));
    assert_eq!(active.len(), MAX_PUBLISHERS + 1);
    let others = active
        .iter()
        .find(|(who, _)| *who == PublisherId::default());
    assert_eq!(others.unwrap().1.messages, 2);
    send(at(500), MAX_PUBLISHERS);
    let active = publishers.active(at(501));
    assert_eq!(active.len(), 1);
    assert_eq!(
        (&active[0].0, active[0].1.messages),
        (&who(MAX_PUBLISHERS), 1)
    );
}
