//! Tests of when a poll shortcut replaces the service.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use super::*;

static SHORT_POLL: Bytes = Bytes::from_static(b"GET /poll HTTP/1.1\r\n\r\n");

#[derive(Clone)]
struct FakeShortcut {
    /// The next cursor of a long poll, or `None` for a short poll.
    cursor: Option<String>,
    admits: Arc<AtomicBool>,
}

impl PollShortcut for FakeShortcut {
    const CURSOR_PARAMETER: &str = "cursor";
    const REQUEST_ID_HEADER: &str = "id";

    fn next_poll(&self) -> NextPoll<'_> {
        match &self.cursor {
            None => NextPoll::Identical,
            Some(cursor) => NextPoll::Continued {
                first_cursor: "a",
                cursor,
                etag: "",
            },
        }
    }

    async fn replay(&self) -> Option<u64> {
        self.admits.load(Ordering::Relaxed).then_some(0xabc)
    }

    async fn follow_up(&mut self, _: bool) -> Option<Response<Body>> {
        self.cursor.as_mut()?.push('b');
        self.admits.load(Ordering::Relaxed).then(Response::default)
    }
}

/// Returns the state after a response to `request`, and the switch that admits the next request.
fn after(request: Bytes, cursor: Option<&str>) -> (RepeatedPolls<FakeShortcut>, Arc<AtomicBool>) {
    let admits = Arc::new(AtomicBool::new(true));
    let mut response = Response::default();
    response.extensions_mut().insert(FakeShortcut {
        cursor: cursor.map(str::to_owned),
        admits: Arc::clone(&admits),
    });
    let mut polls = RepeatedPolls::default();
    polls.take_shortcut(&request, &mut response);
    polls.cache(request, Some(written("1111111111111111", "00:00:00")));
    (polls, admits)
}

fn written(id: &str, time: &str) -> Vec<u8> {
    format!("HTTP/1.1 200 OK\r\nid: {id}\r\ndate: Thu, 01 Jan 1970 {time} GMT\r\n\r\n").into()
}

#[tokio::test]
async fn an_identical_poll_is_replayed_with_a_new_id_and_date_while_it_is_admitted() {
    let (mut polls, admits) = after(SHORT_POLL.clone(), None);
    let replayed = polls.replay(&SHORT_POLL, 61_000).await.unwrap();
    assert_eq!(replayed, written("0000000000000abc", "00:01:01"));
    assert!(
        polls
            .replay(b"GET /other HTTP/1.1\r\n\r\n", 0)
            .await
            .is_none()
    );
    admits.store(false, Ordering::Relaxed);
    assert!(polls.replay(&SHORT_POLL, 0).await.is_none());
}

#[tokio::test]
async fn a_long_poll_is_continued_only_from_the_last_cursor_while_it_is_admitted() {
    let poll = |cursor| Bytes::from(format!("GET /poll?cursor={cursor} HTTP/1.1\r\n\r\n"));
    let (mut polls, admits) = after(poll("a"), Some("b"));
    assert!(polls.replay(&poll("a"), 0).await.is_none());
    assert!(polls.follow_up(&poll("a")).await.is_none());
    assert!(polls.follow_up(&poll("b")).await.is_some());
    assert!(polls.follow_up(&poll("b")).await.is_none());
    assert!(polls.follow_up(&poll("bb")).await.is_some());
    admits.store(false, Ordering::Relaxed);
    assert!(polls.follow_up(&poll("bbb")).await.is_none());
}
