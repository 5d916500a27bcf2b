use tokio::sync::mpsc;

use super::*;

/// Forwards every message to a channel.
struct Forwarder(mpsc::Sender<String>);

impl Forwarder {
    fn send(&self, word: &str) {
        self.0.try_send(word.to_owned()).unwrap();
    }
}

impl Handler for Forwarder {
    type Msg = &'static str;

    fn handle(&mut self, me: &Address<Self>, msg: &'static str) -> Option<Wait<Self>> {
        self.send(msg);
        match msg {
            "again" => {
                me.send("said again");
                None
            }
            "later" => {
                let then = |forwarder: &mut Self, _: &Address<Self>| {
                    forwarder.send("now");
                };
                Some((Box::pin(tokio::task::yield_now()), Box::new(then)))
            }
            "panic" => panic!("on request"),
            _ => None,
        }
    }

    fn failed(&mut self) {
        self.send("failed");
    }
}

fn forwarder() -> (Address<Forwarder>, mpsc::Receiver<String>) {
    let (sender, received) = mpsc::channel(16);
    let begin = |me: &Address<Forwarder>| {
        assert!(me.send("first"));
        Forwarder(sender)
    };
    let stop = CancellationToken::new();
    let (tasks, clock) = (Tasks::default(), Arc::new(fanfare_host::RealClock::new()));
    let admission = crate::testing::admission_queue(clock, &tasks, &stop, 1 << 20);
    (Address::begin(tasks, admission, stop, begin), received)
}

#[tokio::test]
async fn messages_are_handled_in_order_across_a_wait() {
    let (forwarder, mut received) = forwarder();
    for word in ["again", "later", "last"] {
        assert!(forwarder.send(word));
    }
    for word in ["first", "again", "later", "now", "last", "said again"] {
        assert_eq!(received.recv().await.unwrap(), word);
    }
    assert!(forwarder.send("after a pause"));
    assert_eq!(received.recv().await.unwrap(), "after a pause");
}

#[tokio::test]
async fn a_stopped_or_failed_actor_receives_nothing() {
    let (ended, mut received) = forwarder();
    assert_eq!(received.recv().await.unwrap(), "first");
    ended.end();
    assert!(!ended.send("more"));
    assert_eq!(received.recv().await, None);
    let (failed, mut received) = forwarder();
    assert!(failed.send("panic"));
    for word in ["first", "panic", "failed"] {
        assert_eq!(received.recv().await.unwrap(), word);
    }
    assert!(!failed.send("more"));
    assert!(!failed.downgrade().send("more"));
}
