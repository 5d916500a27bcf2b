//! Generates valid and mutated requests, and compares how the fast path and hyper serve them.

use fanfare_host::{Rng as _, SeededRng};

use super::{HTTP2_PREFACE, SPLIT, WAIT, compare_with_hyper};

const SEEDS: u64 = 1_500;

const PATHS: &[&str] = &[
    "/",
    "/?a=b&c=%20",
    "/unread",
    "/slow",
    "/empty",
    "/204",
    "/304",
    "/404",
    "/large",
    "/sized",
    "/stream",
    "/empty-stream",
    "/failing-stream",
    "/close",
];
const UNUSUAL_PATHS: &[&str] = &["*", "http://a/", "//a", "/a#b", "/ä", "/a\"{b}", "/a b", ""];
const UNUSUAL_METHODS: &[&str] = &["HEAD", "PUT", "OPTIONS", "CONNECT", "get", "\r\nGET"];
const HEADERS: &[&str] = &[
    "Accept: */*",
    "Cookie: a=b",
    "cookie:c=d \t",
    "X-Empty:",
    "X-Text: ä",
    "Connection: keep-alive",
    "Connection: Keep-Alive, Upgrade",
    "Upgrade: websocket",
];
const UNUSUAL_HEADERS: &[&str] = &[
    "Connection: close",
    "Connection: keep-alive, close",
    "Connection:",
    "Upgrade: h2c",
    "Content-Length: 0",
    "Content-Length: 2",
    "Content-Length: 002",
    "Content-Length: +2",
    "Content-Length: 2, 2",
    "Content-Length: 18446744073709551616",
    "Content-Length : 2",
    "Content-Length:",
    "Transfer-Encoding: chunked",
    "Transfer-Encoding: gzip, chunked",
    "Transfer-Encoding: identity",
    "Expect: 100-continue",
    "TE: trailers",
    "X-Folded: a\r\n b",
    "X-Bare: a\nX-Line-Feed: b",
    "X-Control: a\0b",
];

struct Generator(SeededRng);

impl Generator {
    fn below(&self, bound: usize) -> usize {
        usize::try_from(self.0.next_u64() % bound as u64).unwrap()
    }

    fn one_in(&self, count: usize) -> bool {
        self.below(count) == 0
    }

    /// Picks from `usual`, or now and then from `unusual`.
    fn pick<'a>(&self, usual: &[&'a str], unusual: &[&'a str]) -> &'a str {
        let choices = if self.one_in(12) { unusual } else { usual };
        choices[self.below(choices.len())]
    }

    fn request(&self) -> String {
        if self.one_in(60) {
            return HTTP2_PREFACE.to_owned();
        }
        let method = self.pick(&["GET", "POST"], UNUSUAL_METHODS);
        let path = self.pick(PATHS, UNUSUAL_PATHS);
        let version = self.pick(&["1.1"], &["1.1", "1.0", "1.2"]);
        let mut request = format!("{method} {path} HTTP/{version}\r\nHost: a\r\n");
        for _ in 0..self.below(4) {
            request += self.pick(HEADERS, UNUSUAL_HEADERS);
            request += "\r\n";
        }
        if self.one_in(40) {
            // The fast path allows 64 headers, and hyper allows 100.
            request += &"X-Many: 1\r\n".repeat(58 + self.below(50));
        }
        if method != "POST" && !self.one_in(20) {
            return request + "\r\n";
        }
        if self.one_in(12) {
            return request + "Transfer-Encoding: chunked\r\n\r\n2\r\nhi\r\n0\r\n\r\n";
        }
        let body = match self.below(8) {
            0 => String::new(),
            1 => "GET /smuggled HTTP/1.1\r\nHost: a\r\n\r\n".to_owned(),
            // The request ends close to the size of the fast path's read buffer.
            2 => "b".repeat((4_070 + self.below(5)).saturating_sub(request.len())),
            _ => "hi".to_owned(),
        };
        format!("{request}Content-Length: {}\r\n\r\n{body}", body.len())
    }

    fn mutate(&self, request: &mut Vec<u8>) {
        const SPECIAL: &[u8] = b"\r\n\t :,;0\0\x7f\x80";
        let at = self.below(request.len());
        let byte = SPECIAL[self.below(SPECIAL.len())];
        match self.below(4) {
            0 => request[at] = byte,
            1 => request.insert(at, byte),
            2 => request[at] ^= 1 << self.below(7),
            _ => drop(request.remove(at)),
        }
    }

    /// Returns the requests of one connection, with the points at which they are split.
    fn script(&self) -> Vec<u8> {
        let mut script = Vec::new();
        for _ in 0..=self.below(5) {
            let mut request = self.request().into_bytes();
            while self.one_in(6) {
                self.mutate(&mut request);
            }
            while self.one_in(8) {
                let marker = if self.one_in(2) { SPLIT } else { WAIT };
                request.insert(self.below(request.len()), marker);
            }
            script.extend(request);
            // The next request is pipelined in the same segment or a new one, or it waits.
            match self.below(8) {
                0 => {}
                1 | 2 => script.push(SPLIT),
                _ => script.push(WAIT),
            }
        }
        script
    }
}

#[test]
fn the_fast_path_and_hyper_agree_on_generated_requests() {
    let scripts = (0..SEEDS).map(|seed| Generator(SeededRng::new(seed)).script());
    let fast_path_requests: usize = scripts.map(|script| compare_with_hyper(&script)).sum();
    // Otherwise the test would only compare hyper with itself.
    assert!(
        fast_path_requests as u64 > SEEDS / 2,
        "{fast_path_requests}"
    );
}

#[test]
fn the_fast_path_and_hyper_agree_on_each_kind_of_response() {
    for path in PATHS {
        let request = format!("GET {path} HTTP/1.1\r\nHost: a\r\n\r\n");
        let twice = [request.as_bytes(), &[WAIT]].concat().repeat(2);
        assert!(compare_with_hyper(&twice) > 0, "{path}");
    }
}

#[test]
fn a_connection_cannot_switch_to_http2_after_a_request() {
    let request = b"GET / HTTP/1.1\r\nHost: a\r\n\r\n";
    for at in 0..HTTP2_PREFACE.len() {
        let (start, rest) = HTTP2_PREFACE.as_bytes().split_at(at);
        compare_with_hyper(&[&request[..], start, rest].join(&WAIT));
    }
}

#[test]
fn a_request_may_be_followed_by_the_first_line_of_the_http2_preface() {
    let request = b"GET / HTTP/1.1\r\nHost: a\r\n\r\n";
    compare_with_hyper(&[&request[..], b"PRI * HTTP/2.0"].join(&WAIT));
}

#[test]
fn the_fast_path_and_hyper_agree_on_an_invalid_head_that_arrives_in_pieces() {
    let request = b"GET / HTTP/1.1\r\nHost: a\r\n\r\n";
    // "P" could begin the HTTP/2 preface, so after a handover hyper parses both pieces at once.
    compare_with_hyper(&[&request[..], b"P", b"["].join(&WAIT));
}
