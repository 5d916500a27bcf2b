use fanfare_core::admission::ReadKind;
use fanfare_core::id::NodeId;

use super::*;
use crate::admission::Class;
use crate::testing::Fixture;

#[tokio::test(start_paused = true)]
async fn a_refusal_of_the_admission_queue_does_not_hide_another_cause() {
    let fixture = Fixture::start().await;
    let read = |_| {
        fixture
            .deps
            .admission
            .read(Class::Read, ReadKind::Position, NodeId(1))
    };
    let places = futures_util::future::join_all((0..2_000).map(read)).await;
    let no_time = places.into_iter().find_map(Result::err).unwrap();
    let no_memory = Refusal::for_publish(Code::Overloaded, "no memory");
    let recent = RecentRefusals::default();
    recent.note(Request::Publish, &no_time);
    recent.note(Request::Publish, &no_memory);
    assert_eq!(recent.take(), [(Request::Publish, no_memory)]);
}
