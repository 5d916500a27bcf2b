use fanfare_core::testing::content;

use super::*;

#[test]
fn names_and_data_survive_storage() {
    let long = "🎺".repeat(200);
    for (name, data, is_native, is_json) in [
        (r"App\Events\Shipped", "{ \"a\": 1.0 }\n", true, true),
        ("message", "", false, false),
        ("error", "\u{feff}{}", false, false),
        ("$deleted", "7", false, true),
        (&long, "text", false, false),
    ] {
        let event = || Event {
            name: name.into(),
            data: data.into(),
            excluded: SocketId::parse("1.2"),
        };
        let stored = event().into_content().unwrap();
        assert_eq!(stored.meta.event.is_some(), is_native, "{name}");
        assert_eq!(stored.meta.content_type.is_json(), is_json, "{name}");
        assert_eq!(Event::of(&stored), Some(event()));
    }
}

#[test]
fn a_native_message_cannot_pose_as_a_protocol_frame() {
    let mut stored = content(b"\xff");
    assert_eq!(Event::of(&stored).unwrap().data, "/w==");
    for name in ["pusher:error", "pusher_internal:position", "$deleted"] {
        Arc::make_mut(&mut stored.meta).event = EventName::of_message(name).ok();
        assert_eq!(Event::of(&stored), None);
    }
}
