use fanfare_core::id::NodeId;

use super::*;
use crate::admission::Class;
use crate::testing::Fixture;

#[tokio::test(start_paused = true)]
async fn a_refusal_of_the_admission_queue_does_not_hide_another_cause() {
    let fixture = Fixture::start().await;
    let mut places = Vec::new();
    let no_time = loop {
        match fixture.deps.admission.read(Class::Read, NodeId(1)).await {
            Ok(place) => places.push(place),
            Err(refusal) => break refusal.as_publish(),
        }
    };
    let no_memory = Refusal::for_publish(Code::Overloaded, "no memory");
    let recent = RecentRefusals::default();
    recent.note(Request::Publish, &no_time);
    recent.note(Request::Publish, &no_memory);
    assert_eq!(recent.take(), [(Request::Publish, no_memory)]);
}
