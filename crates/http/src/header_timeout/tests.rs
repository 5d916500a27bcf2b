//! Tests of whose time counts. The test polls the task itself, as the admission queue would.

use fanfare_host::simulated::ManualClock;
use tokio::sync::mpsc;

use super::*;
use crate::testing::manual_connection;

enum Sent {
    /// A part of a handshake or of a request head.
    Part,
    Request,
}

/// A connection with a header timeout of five seconds, whose task has had its first turn.
struct NewConnection {
    clock: ManualClock,
    socket: mpsc::Sender<Sent>,
    task: BoxFuture<'static, Option<()>>,
}

impl NewConnection {
    fn open() -> Self {
        let (clock, connection) = manual_connection();
        let (socket, mut input) = mpsc::channel(8);
        let task = async move {
            let serving = std::pin::pin!(async {
                while let Some(sent) = input.recv().await {
                    if matches!(sent, Sent::Request) {
                        connection.on_request();
                    }
                }
            });
            apply(&connection, Duration::from_secs(5), serving).await
        };
        let task = task.boxed();
        let mut opened = Self {
            clock,
            socket,
            task,
        };
        assert!(opened.is_open_after(0));
        opened
    }

    fn send_after(&self, millis: u64, sent: Sent) {
        self.clock.advance(Duration::from_millis(millis));
        self.socket.try_send(sent).unwrap();
    }

    /// Gives the task its next turn after this time.
    fn is_open_after(&mut self, millis: u64) -> bool {
        self.clock.advance(Duration::from_millis(millis));
        (&mut self.task).now_or_never().is_none()
    }
}

#[test]
fn the_time_that_a_handshake_waits_for_its_turn_does_not_count() {
    for parked in [3_990, 4_010, 20_000] {
        let mut connection = NewConnection::open();
        connection.send_after(1_000, Sent::Part);
        assert!(connection.is_open_after(parked));
        assert!(connection.is_open_after(3_999), "parked for {parked} ms");
        assert!(!connection.is_open_after(1));
    }
}

#[test]
fn a_request_that_has_arrived_is_read_before_the_timeout() {
    let mut connection = NewConnection::open();
    connection.send_after(4_999, Sent::Request);
    assert!(connection.is_open_after(1));
    assert!(connection.is_open_after(600_000));
}

#[test]
fn bytes_that_a_paused_node_sees_only_after_its_timer_leave_the_client_its_time() {
    let mut connection = NewConnection::open();
    assert!(connection.is_open_after(8_000));
    connection.send_after(1, Sent::Part);
    assert!(connection.is_open_after(0));
    assert!(connection.is_open_after(4_999));
    assert!(!connection.is_open_after(1));
}

#[test]
fn a_silent_client_is_closed_although_the_node_is_busy() {
    let mut connection = NewConnection::open();
    assert!(connection.is_open_after(6_000));
    assert!(!connection.is_open_after(1_000));
}

#[test]
fn a_client_gains_no_time_by_sending_slowly() {
    let mut connection = NewConnection::open();
    for second in 1..=5 {
        connection.send_after(1_000, Sent::Part);
        assert_eq!(connection.is_open_after(0), second < 5);
    }
}

#[test]
fn the_extension_is_limited() {
    let mut connection = NewConnection::open();
    for second in 1..=65 {
        connection.send_after(0, Sent::Part);
        assert_eq!(connection.is_open_after(1_000), second < 65);
    }
}
