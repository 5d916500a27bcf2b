//! What a node said when it refused or ended something, the same for every transport, and the
//! advice to follow if it gave none that this version knows (protocol section 11, rule 1).

use std::fmt;
use std::time::{Duration, SystemTime};

use fanfare_core::code::{Advice, Code, Outcome};
use fanfare_protocol::json::problem::Problem;
use fanfare_protocol::json::server_frame::Disconnect;
use fanfare_protocol::spelling::Named;
use fanfare_protocol::ws::{AfterClose, after_close};
use fanfare_rpc::received::{CallError, GrpcDisconnect, OtherRefusal};
use http::{HeaderMap, Response, header};

use crate::machine::NO_TOKEN;

/// The longest wait that is asked for and kept: a client that does nothing for hours is taken for dead.
const LONGEST: Duration = Duration::from_secs(300);
/// The code of what a cluster is too old for. No node says it.
const UNSUPPORTED: &str = "unsupported";

/// Why a connection, session or request came to its end.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Ending {
    /// There was no connection: nothing was sent.
    NotConnected(String),
    /// It was cut or fell silent, without a word.
    Cut(String),
    /// A node said why.
    Told(Box<Told>),
}

/// A node's word.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Told {
    pub problem: Problem,
    /// The number that came with it.
    pub status: Status,
    /// Where the session stood after the last item sent.
    pub cursor: Option<String>,
}

/// The number of an answer or a close.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Status {
    Http(u16),
    Close(u16),
    None,
}

impl Told {
    /// A problem that came with a number.
    pub(crate) fn new(problem: Problem, status: Status) -> Self {
        Self {
            problem,
            status,
            cursor: None,
        }
    }

    /// An answer that is no success, of a node or of what stands before it: that has no problem as its
    /// body, and may say in a header when to ask again.
    pub(crate) fn of_answer(response: &Response<impl AsRef<[u8]>>, wall_ms: u64) -> Self {
        let mut told = Self::of_http(response.status().as_u16(), response.body().as_ref());
        let asked = || retry_after_ms(response.headers(), wall_ms);
        told.problem.retry_after_ms = told.problem.retry_after_ms.or_else(asked);
        told
    }

    /// An answer with a status and maybe a problem as its body.
    pub(crate) fn of_http(status: u16, body: &[u8]) -> Self {
        let problem = Problem::read(body).unwrap_or_else(|_| Problem {
            detail: brief(body),
            ..bare(format!("http_{status}"))
        });
        Self::new(problem, Status::Http(status))
    }

    /// A close without a word before it; the reason is the code's name.
    pub(crate) fn of_close(status: u16, reason: &str) -> Self {
        let code = match reason {
            "" => format!("close_{status}"),
            code => code.to_owned(),
        };
        Self::new(bare(code), Status::Close(status))
    }

    /// In the place of what an older cluster says to a join, or to a question about members.
    pub(crate) fn without_presence() -> Self {
        let detail = "this cluster has no presence: upgrade all its nodes, then run `fanfare cluster upgrade`";
        let problem = Problem {
            advice: Some(Advice::GiveUp.into()),
            detail: detail.to_owned(),
            ..bare(UNSUPPORTED)
        };
        Self::new(problem, Status::None)
    }

    /// A final refusal that the library makes itself.
    pub(crate) fn local(code: &str, detail: impl Into<String>) -> Self {
        let problem = Problem {
            advice: Some(Advice::GiveUp.into()),
            detail: detail.into(),
            ..bare(code)
        };
        Self::new(problem, Status::None)
    }

    /// The same refusal for a message that was not published because of it.
    pub(crate) fn not_placed(mut self) -> Self {
        self.problem.outcome = Some(Outcome::NotPlaced.into());
        self
    }

    pub(crate) fn signed_out() -> Self {
        let detail = "there is no token any more: sign in again, and create a new client";
        Self::local("signed_out", detail)
    }

    /// Ends what a user had begun before logging out of a client that goes on.
    pub(crate) fn logged_out() -> Self {
        Self::local("signed_out", "the user has logged out")
    }

    pub(crate) fn user_changed() -> Self {
        let detail = "the new token is for another user: create a new client, or log out with an empty token first";
        Self::local("user_changed", detail)
    }

    pub(crate) fn token_failed(why: &str) -> Self {
        Self::local("token_failed", format!("the token function failed: {why}"))
    }

    pub(crate) fn illegal_token(why: String) -> Self {
        let mut told = Self::local(Code::InvalidArgument.as_str(), why);
        told.problem.field = Some("token".to_owned());
        told
    }

    pub(crate) fn is(&self, code: Code) -> bool {
        self.problem.code.known() == Some(code)
    }

    /// True if a parameter or frame member with this name was refused.
    pub(crate) fn is_invalid(&self, field: &str) -> bool {
        self.is(Code::InvalidArgument) && self.problem.field.as_deref() == Some(field)
    }

    /// True for a final HTTP status without a node's problem document, as a proxy sends it.
    pub(crate) fn is_of_proxy(&self) -> bool {
        self.is_of_transport() && self.problem.code.as_str().starts_with("http_")
    }

    /// True if the URL or the headers of the request were too long.
    pub(crate) fn is_url_too_long(&self) -> bool {
        matches!(self.status, Status::Http(414 | 431))
    }

    /// True if it is [`without_presence`](Self::without_presence).
    pub(crate) fn is_without_presence(&self) -> bool {
        self.problem.code.as_str() == UNSUPPORTED
    }

    /// What to do: as the node advised, else as the code is known to, else by the number.
    pub fn advice(&self) -> Advice {
        let problem = &self.problem;
        if let Some(advice) = problem.advice.as_ref().and_then(Named::known) {
            return advice;
        }
        if let Some(code) = problem.code.known() {
            let outcome = problem.outcome.as_ref().and_then(Named::known);
            return code.advice(outcome.unwrap_or(Outcome::None));
        }
        match self.status {
            // Too slow, too early, too many: what proxies and CDNs say of this moment.
            Status::Http(408 | 425 | 429) => Advice::RetryLater,
            // A request can be split, and a token can get smaller.
            Status::Http(414 | 431) => Advice::RetryLater,
            Status::Http(400..=499) => Advice::GiveUp,
            Status::Close(status) => match after_close(status) {
                AfterClose::Reconnect => Advice::RetryLater,
                AfterClose::Elsewhere => Advice::Reroute,
                AfterClose::Reauthenticate => Advice::Reauthenticate,
                AfterClose::GiveUp => Advice::GiveUp,
            },
            Status::Http(_) | Status::None => Advice::RetryLater,
        }
    }

    /// True if this may be the word of a proxy that does not know the transport, and another one may pass.
    pub(crate) fn is_of_transport(&self) -> bool {
        matches!(self.status, Status::Http(_)) && self.advice() == Advice::GiveUp
    }

    /// The time to wait that was asked for, at most five minutes.
    pub fn retry_after(&self) -> Duration {
        Duration::from_millis(self.problem.retry_after_ms.unwrap_or(0)).min(LONGEST)
    }
}

/// What somebody else says in a line of text; pages are left out.
fn brief(body: &[u8]) -> String {
    let text = str::from_utf8(body).unwrap_or_default().trim();
    let plain = text.len() <= 120 && !text.contains('<');
    let shown = plain && text.chars().all(|c| c == ' ' || c.is_ascii_graphic());
    text.chars().filter(|_| shown).collect()
}

/// `Retry-After`: whole seconds, or a date, by the clock of who says it if that is told.
fn retry_after_ms(headers: &HeaderMap, wall_ms: u64) -> Option<u64> {
    let text = |name| headers.get(name)?.to_str().ok().map(str::trim);
    let date_ms = |text: &str| {
        let date = httpdate::parse_http_date(text).ok()?;
        let since = date.duration_since(SystemTime::UNIX_EPOCH).ok()?;
        u64::try_from(since.as_millis()).ok()
    };
    let asked = text(header::RETRY_AFTER)?;
    if let Ok(seconds) = asked.parse::<u64>() {
        return Some(seconds.saturating_mul(1_000));
    }
    let now = text(header::DATE).and_then(date_ms).unwrap_or(wall_ms);
    date_ms(asked).map(|at| at.saturating_sub(now))
}

impl fmt::Display for Told {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Problem { code, detail, .. } = &self.problem;
        match (detail.as_str(), code.known()) {
            ("", Some(known)) => write!(f, "{code}: {}", known.title()),
            ("", None) => write!(f, "{code}"),
            (detail, _) => write!(f, "{code}: {detail}"),
        }
    }
}

impl Ending {
    /// The reason for a timeout while waiting for a token to replace a refused one. It is not the refusal itself, which
    /// would look permanent.
    pub(crate) fn no_token_after(refusal: &dyn fmt::Display) -> Self {
        Self::NotConnected(format!("{NO_TOKEN}: the last one was refused: {refusal}"))
    }

    /// True if this machine has no network or no DNS, so that an attempt costs the nodes nothing. Connectors report
    /// errors as text, so these are the words of the standard library and the operating systems.
    pub(crate) fn is_local(&self) -> bool {
        const LOCAL: [&str; 5] = [
            "network is unreachable",
            "network unreachable",
            "network is down",
            "failed to lookup address",
            "no such host is known",
        ];
        let Self::NotConnected(why) = self else {
            return false;
        };
        let why = why.to_ascii_lowercase();
        LOCAL.iter().any(|words| why.contains(words))
    }
}

impl fmt::Display for Ending {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotConnected(why) => write!(f, "not connected: {why}"),
            Self::Cut(why) => f.write_str(why),
            Self::Told(told) => fmt::Display::fmt(told, f),
        }
    }
}

impl From<Told> for Ending {
    fn from(told: Told) -> Self {
        Self::Told(Box::new(told))
    }
}

impl From<Disconnect> for Ending {
    fn from(end: Disconnect) -> Self {
        let problem = Problem {
            advice: end.advice,
            detail: end.detail,
            retry_after_ms: end.retry_after_ms,
            ..bare_of(end.code)
        };
        let mut told = Told::new(problem, Status::None);
        told.cursor = end.cursor;
        told.into()
    }
}

impl From<GrpcDisconnect> for Ending {
    fn from(end: GrpcDisconnect) -> Self {
        Disconnect {
            code: Named::read(&end.code),
            advice: Some(Named::read(&end.advice)),
            retry_after_ms: end.retry_after_ms,
            cursor: end.cursor,
            detail: end.detail,
        }
        .into()
    }
}

/// Why an administrative call was not done.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AdminError {
    /// A node refused: act by the code.
    #[error("{0}")]
    Refused(Box<Told>),
    /// No node could be asked.
    #[error("no node could be reached: {0}")]
    Unreachable(String),
    /// A node was asked and did not answer: a change may be made or not.
    #[error("no answer, so it may or may not have been done: {0}")]
    NoAnswer(String),
}

impl From<Ending> for AdminError {
    fn from(ending: Ending) -> Self {
        match ending {
            Ending::NotConnected(why) => Self::Unreachable(why),
            Ending::Cut(why) => Self::NoAnswer(why),
            Ending::Told(told) => Self::Refused(told),
        }
    }
}

pub(crate) fn admin_error(error: CallError) -> AdminError {
    Ending::from(error).into()
}

impl From<CallError> for Ending {
    fn from(error: CallError) -> Self {
        match error {
            CallError::Refused(refusal) => Told::new(refusal.into(), Status::None).into(),
            CallError::Other(other) => Told::new(strange(other), Status::None).into(),
            CallError::NotSent(why) => Self::NotConnected(why),
            CallError::NoAnswer(why) => Self::Cut(why),
        }
    }
}

/// A refusal by a code of a newer node.
fn strange(other: OtherRefusal) -> Problem {
    Problem {
        outcome: other.outcome.map(Into::into),
        advice: other.advice.map(Into::into),
        detail: other.detail,
        retry_after_ms: other.retry_after_ms,
        ..bare(other.code)
    }
}

/// A problem that is a code and nothing else.
fn bare(code: impl AsRef<str>) -> Problem {
    bare_of(Named::read(code.as_ref()))
}

fn bare_of(code: Named<Code>) -> Problem {
    Problem {
        code,
        outcome: None,
        advice: None,
        detail: String::new(),
        field: None,
        topic: None,
        head: None,
        retry_after_ms: None,
        request_id: None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_of_somebody_else_is_passed_on_and_a_page_is_not() {
        let told = |body: &str| Told::of_http(400, body.as_bytes()).to_string();
        let tls = told("this port speaks TLS: write https://\r\n");
        assert_eq!(tls, "http_400: this port speaks TLS: write https://");
        for page in ["<html>no</html>", "\u{1b}[2J", &"x".repeat(200), ""] {
            assert_eq!(told(page), "http_400");
        }
    }

    #[test]
    fn advice_is_the_nodes_then_the_codes_then_the_numbers() {
        let http = |status, body: &str| Told::of_http(status, body.as_bytes()).advice();
        let eclipse = r#"{"code":"eclipse","advice":"reroute"}"#;
        assert_eq!(http(400, eclipse), Advice::Reroute);
        let dance = r#"{"code":"no_quorum","advice":"dance"}"#;
        assert_eq!(http(503, dance), Advice::RetryLater);
        assert_eq!(http(418, r#"{"code":"teapot"}"#), Advice::GiveUp);
        assert_eq!(http(404, "<html>"), Advice::GiveUp);
        assert_eq!(http(502, "bad gateway"), Advice::RetryLater);
        let close = |status| Told::of_close(status, "").advice();
        assert_eq!(close(1006), Advice::RetryLater);
        assert_eq!(close(4199), Advice::Reroute);
        assert_eq!(close(4555), Advice::Reauthenticate);
        assert_eq!(close(4999), Advice::GiveUp);
        assert_eq!(Told::of_close(4999, "draining").advice(), Advice::Reroute);
    }

    #[test]
    fn what_a_proxy_says_of_this_moment_is_not_for_ever() {
        let advice = |status| Told::of_http(status, b"<h1>sorry</h1>").advice();
        for status in [408, 414, 425, 429, 431, 500, 502, 503, 504] {
            assert_eq!(advice(status), Advice::RetryLater, "{status}");
        }
        for status in [400, 401, 403, 404, 405, 410, 413] {
            assert_eq!(advice(status), Advice::GiveUp, "{status}");
        }
    }

    #[test]
    fn a_wait_is_read_from_the_header_if_the_body_says_none() {
        let asked = |headers: &[(&str, &str)], body: &str| {
            let mut response = Response::builder().status(429);
            for (name, value) in headers {
                response = response.header(*name, *value);
            }
            let response = response.body(body.to_owned()).unwrap();
            // 2026-03-01T10:15:30Z.
            Told::of_answer(&response, 1_772_360_130_000)
                .retry_after()
                .as_millis()
        };
        let date = ("retry-after", "Sun, 01 Mar 2026 10:15:40 GMT");
        assert_eq!(asked(&[], ""), 0);
        assert_eq!(asked(&[("retry-after", "2")], "<p>slow down</p>"), 2_000);
        assert_eq!(
            asked(
                &[("retry-after", "2")],
                r#"{"code":"rate_limited","retry_after_ms":1200}"#
            ),
            1_200
        );
        assert_eq!(asked(&[date], ""), 10_000);
        assert_eq!(
            asked(&[date, ("date", "Sun, 01 Mar 2026 10:15:37 GMT")], ""),
            3_000
        );
        assert_eq!(
            asked(&[("retry-after", "Sun, 01 Mar 2020 10:15:40 GMT")], ""),
            0
        );
        assert_eq!(asked(&[("retry-after", "soon")], ""), 0);
        assert_eq!(asked(&[("retry-after", "86400")], ""), 300_000);
    }

    #[test]
    fn a_word_is_shown_with_its_meaning() {
        let told = Told::of_http(401, br#"{"code":"token_expired"}"#);
        assert_eq!(told.to_string(), "token_expired: The token has expired");
    }
}
