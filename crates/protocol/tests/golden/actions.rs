//! The forms of ends and values.

use fanfare_protocol::state::{self, StateBody};
use fanfare_types::end::EndReason;
use fanfare_types::message::Action;
use fanfare_types::state::State;

use super::*;

fn message(action: Action) -> Arc<Message> {
    Arc::new(Message {
        position: Position::new(7, 44),
        wall_ms: 1_772_360_130_123,
        content: Content::empty(action),
    })
}

#[test]
fn frames_about_ends_and_values() {
    let ended = || Refusal::topic_ended(EndReason::Stopped);
    let changed = Refusal {
        value: Some(Box::new(Position::new(7, 40))),
        ..Refusal::for_publish(Code::ExpectationFailed, "it has changed").field("expect_value")
    };
    let error = |why: Refusal| {
        let head = Some(Position::new(7, 44));
        let (id, problem) = (Some(5), Refusal { head, ..why }.into());
        ServerFrame::Error { id, problem }
    };
    let ack = ServerFrame::Ack {
        id: 3,
        ack: Acked::from(receipt(&topic("news"), Position::new(7, 44))),
        end_after_ms: Some(30_000),
    };
    let disconnect = Disconnect::new(&ended(), None);
    let frames = [
        ("ack", ack),
        ("disconnect", ServerFrame::Disconnect(disconnect)),
        ("error_ended", error(ended().as_publish())),
        ("error_value", error(changed)),
    ];
    assert_frames("action_frames.txt", &frames);
}

#[test]
fn messages_with_actions_the_end_and_a_state() {
    let (news, name) = (topic("news"), || "a.1".parse().unwrap());
    let mut now = Values::new();
    let mut write = |name: &str, put: &dyn Fn(&mut Vec<u8>)| {
        put(now.entry(name.to_owned()).or_default());
    };
    for (name, carrier) in [("end_tail", Carrier::Tail), ("end_sse", Carrier::Sse)] {
        write(name, &|out| {
            carrier.put_end(out, None, &news, EndReason::Done, "C")
        });
    }
    let actions = [Action::Unset(name()), Action::End(EndReason::Abandoned)];
    let items = actions.map(|action| Item::Message(news.clone(), message(action)));
    let row = Subscribed {
        end: Some(EndReason::Abandoned),
        ..subscribed(None, Answer::Latest, None)
    };
    let rows = [row];
    write("poll", &|out| {
        poll::put_body(out, &rows, &items, false, "C")
    });
    let state = State {
        resumed: resumed(Answer::Latest, Position::new(7, 45)),
        values: vec![message(Action::Set(name()))],
    };
    write("state", &|out| state::put_body(out, &news, &state, "C"));
    write("state_html", &|out| state::put_html(out, &news, &state));
    assert_eq!(values("actions.txt", &now), now);

    assert_eq!(PollBody::read(&now["poll"]).unwrap().topics, rows);
    let read = StateBody::read(&now["state"]).unwrap();
    assert_eq!((read.head, &*read.cursor), (state.resumed.head, "C"));
    assert!(matches!(&read.items[..], [Received::Message(value)]
        if value.message == *state.values[0]));
}
