//! The rules for tokens, on a clock that the tests move.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde_json::{Value, json};

use super::state::State;
use super::*;
use crate::server_error::ServerError;
use crate::stamp::Stamp;

const S: Duration = Duration::from_secs(1);

fn jwt(claims: &Value) -> String {
    format!("e30.{}.c2ln", URL_SAFE_NO_PAD.encode(claims.to_string()))
}

/// The state of a client with a token function. Its wall clock begins at second 1,000.
struct Story {
    state: State,
    at: Stamp,
}

impl Story {
    fn new() -> Self {
        Self::of(State::new(true, None))
    }

    fn of(state: State) -> Self {
        let at = Stamp {
            monotonic: S,
            wall_ms: 1_000_000,
        };
        Self { state, at }
    }

    fn pass(&mut self, time: Duration) {
        self.at.monotonic += time;
        self.at.wall_ms += u64::try_from(time.as_millis()).unwrap();
        self.state.on_time(self.at);
    }

    /// Waits for the next call, and returns how long that took.
    fn begin(&mut self) -> (Duration, TokenRequest) {
        let due = self.state.call_at().expect("no call is needed");
        let wait = due.saturating_sub(self.at.monotonic);
        self.pass(wait);
        (wait, self.state.begin_call(self.at.monotonic))
    }

    fn finish(&mut self, call: u64, topics: Vec<TopicName>, token: &str) {
        let fetched = Ok(Some(Secret::new(token)));
        self.state.on_result(call, topics, fetched, self.at, 0);
    }

    fn fetch(&mut self, token: &str) -> Duration {
        let (wait, request) = self.begin();
        self.finish(self.state.calls, request.topics, token);
        wait
    }

    fn token(&self) -> Arc<Token> {
        self.state.usable().expect("no usable token").clone()
    }

    fn accept(&mut self) {
        self.state.on_accepted(&self.token());
    }

    fn refuse(&mut self, code: &str) {
        let server_error =
            ServerError::from_http(401, json!({ "code": code }).to_string().as_bytes());
        self.state
            .on_refused(&self.token(), &server_error, true, self.at);
    }

    fn ended(&self) -> Option<&str> {
        Some(self.state.ended.as_ref()?.problem.code.as_str())
    }
}

#[test]
fn only_the_third_new_token_in_a_row_that_is_refused_ends_the_client() {
    let mut story = Story::new();
    for round in 0..5 {
        story.fetch(&format!("good{round}"));
        story.accept();
        story.pass(2 * S);
        story.refuse("token_expired");
        for (number, wait) in [(1, Duration::ZERO), (2, S)] {
            assert_eq!(story.fetch(&format!("bad{round}{number}")), wait);
            story.refuse("unauthenticated");
        }
        assert_eq!(story.ended(), None);
    }
    story.fetch("third");
    story.refuse("unauthenticated");
    assert_eq!(story.ended(), Some("unauthenticated"));
}

#[test]
fn tokens_that_expire_while_the_client_is_offline_are_no_strikes() {
    let mut story = Story::new();
    for round in 0..10 {
        story.fetch(&format!("t{round}"));
        story.state.on_no_response(&story.token());
        story.refuse("token_expired");
    }
    assert_eq!(story.ended(), None);
}

#[test]
fn a_function_that_returns_the_refused_token_is_called_again_without_end() {
    let mut story = Story::new();
    let cached = jwt(&json!({"iat": 900, "exp": 990}));
    story.fetch(&cached);
    story.refuse("token_expired");
    for _ in 0..100 {
        assert!(story.fetch(&cached) <= 5 * S);
        assert!(story.state.usable().is_none());
    }
    story.fetch("new");
    assert_eq!(story.token().header().unwrap(), "Bearer new");
}

#[test]
fn a_refused_token_that_may_become_valid_is_tried_again_and_is_no_strike() {
    let mut story = Story::new();
    for _ in 0..10 {
        while story.state.usable().is_none() {
            story.fetch("early");
        }
        story.refuse("unauthenticated");
    }
    assert_eq!(story.ended(), None);
}

#[test]
fn a_source_with_a_limit_is_retried_that_long_and_only_if_it_had_a_good_token() {
    let only = jwt(&json!({"iat": 900, "exp": 990}));
    for (was_good, least) in [(false, Duration::ZERO), (true, 30 * S)] {
        let mut story = Story::of(State::new(false, Some(30 * S)));
        story.fetch(&only);
        if was_good {
            story.accept();
        }
        story.refuse("token_expired");
        let mut waited = Duration::ZERO;
        while story.ended().is_none() {
            waited += story.fetch(&only);
        }
        assert!((least..=least + S).contains(&waited), "{waited:?}");
    }
}

#[test]
fn a_call_that_hangs_is_repeated_and_its_late_result_replaces_no_newer_token() {
    let mut story = Story::new();
    story.begin();
    assert_eq!(story.begin().0, 15 * S);
    assert!(story.state.failure.is_some());
    story.state.on_retry();
    assert_eq!(story.fetch("newer"), Duration::ZERO);
    story.finish(1, Vec::new(), "older");
    assert_eq!(story.token().header().unwrap(), "Bearer newer");
    assert_eq!(story.state.failure, None);
}

#[test]
fn a_token_is_renewed_by_its_own_lifetime_whatever_the_clock_says() {
    // The issuer's clock is an hour behind, right, and an hour ahead.
    for issued in [1_000, 4_600, 8_200] {
        let mut story = Story::new();
        story.at.wall_ms = 4_600_000;
        story.fetch(&jwt(&json!({"iat": issued, "exp": issued + 100})));
        story.pass(74 * S);
        assert_eq!(story.state.call_at(), None, "{issued}");
        story.pass(2 * S);
        assert_eq!(story.begin().1.reason, crate::TokenReason::Expiring);
        assert!(story.state.usable().is_some(), "the old one stays in use");
    }
}

#[test]
fn a_token_that_expired_during_sleep_is_not_used() {
    let mut story = Story::new();
    story.fetch(&jwt(&json!({"iat": 1_000, "exp": 1_100})));
    story.at.wall_ms += 101_000;
    story.pass(Duration::ZERO);
    assert!(story.state.usable().is_none());
    assert_eq!(story.fetch("next"), Duration::ZERO);
}

#[test]
fn users_change_only_by_way_of_a_logout() {
    let of = |user: &str| jwt(&json!({ "sub": user }));
    let mut story = Story::new();
    let mut logins = Vec::new();
    for token in ["", &of("anna"), " \n", &of("ben"), "opaque"] {
        story.state.on_refresh();
        story.fetch(token);
        logins.push(story.token().login);
    }
    assert_eq!((logins, story.ended()), (vec![0, 0, 1, 1, 1], None));
    story.state.on_refresh();
    story.fetch(&of("cem"));
    assert_eq!(story.ended(), Some("user_changed"));
    assert_eq!(story.token().header().unwrap(), "Bearer opaque");
}

#[test]
fn a_refused_topic_is_final_only_for_a_token_that_was_fetched_for_it() {
    let [first, second] = ["chat.1", "chat.2"].map(|name| name.parse::<TopicName>().unwrap());
    let mut story = Story::new();
    story.fetch("t1");
    let old = story.token();
    for topic in [&first, &second] {
        story.state.topics.add(topic, Need::Lasting);
    }
    assert!(story.state.on_denied(&old, Some(&first), 1));
    story.fetch(&jwt(&json!({"iat": 1_000, "exp": 1_100})));
    assert!(story.state.on_denied(&old, Some(&second), 1));
    assert_eq!(story.state.call_at(), None, "one call named both");
    assert!(!story.state.on_denied(&story.token(), Some(&second), 1));
    story.pass(80 * S);
    assert!(story.state.needs_call(), "the renewal is not forgotten");
}

#[test]
fn a_result_that_is_no_credential_is_a_failure_that_does_not_repeat_it() {
    let mut story = Story::new();
    story.fetch("<html>\nsecret");
    let failure = story.state.failure.clone().unwrap();
    assert!(!failure.contains("secret") && story.state.needs_call());
}

#[test]
fn tokens_that_expire_while_a_slow_node_holds_the_request_are_no_strikes() {
    let mut story = Story::new();
    for issued in 0..5 {
        story.fetch(&jwt(&json!({"iat": issued, "exp": issued + 6})));
        story.pass(5 * S);
        story.refuse("token_expired");
    }
    assert_eq!(story.ended(), None);
}

#[test]
fn without_a_client_a_missing_token_is_a_failure_and_no_sign_out() {
    let mut story = Story::of(State::new(false, None));
    story.state.is_standalone = true;
    story.fetch("t1");
    story.refuse("token_expired");
    story.begin();
    story.state.on_result(2, Vec::new(), Ok(None), story.at, 0);
    story.fetch("t2");
    assert_eq!(story.token().header().unwrap(), "Bearer t2");
}

#[test]
fn retry_ends_the_pause_after_a_strike_but_outlasts_the_second_of_a_revocation() {
    let mut story = Story::new();
    for _ in 0..10 {
        while story.state.usable().is_none() {
            story.fetch("revoked");
        }
        story.refuse("unauthenticated");
    }
    assert_eq!(story.state.call_at(), Some(story.at.monotonic + 5 * S));
    story.state.on_retry();
    assert_eq!(story.fetch("new"), S);
}
