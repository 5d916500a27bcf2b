//! Makes the scenario of a seed: episodes of each kind, at random times, so that they overlap.

use std::ops::Range;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use super::issuer::{Policy, TokenFault};
use super::names::{CHANGING, FORBIDDEN, HOME, Names};
use super::payload::{Form, MAX_PAYLOAD, Message};
use super::scenario::{Handler, Scenario, Step};
use crate::application::{Start, Topic};
use crate::relay::{ConnectionPolicy, Fault, Limits};

/// The milliseconds in which episodes begin.
const SPAN: u64 = 12_000;
/// Revocation times are spaced out. After two in quick succession, a client may correctly treat
/// three rejected tokens as a permanent failure.
const REVOCATIONS: [u64; 3] = [2_000, 7_000, 12_000];

impl Scenario {
    pub(super) fn of(seed: u64, names: &Names) -> Self {
        let mut plan = Planner {
            rng: StdRng::seed_from_u64(seed),
            names,
            steps: Vec::new(),
            count: 0,
        };
        let call_timeout = Duration::from_secs(plan.pick(&[4, 20]));
        let cached = plan.one_in(5);
        let policy = Policy {
            lifetime: Duration::from_secs(plan.pick(&[6, 8, 600])),
            on_demand: !cached && plan.one_in(2),
            cached,
            padded: plan.one_in(4),
        };
        let limits = Limits {
            url: plan.pick(&[6_000, 8_192]),
            body: plan.pick(&[200_000, 1 << 20]),
        };
        let retries = !plan.one_in(3);
        let logins = plan.one_in(3);
        let anonymous = logins && plan.one_in(3);
        plan.tokens();
        if logins {
            plan.logins(anonymous, retries);
        } else {
            // A stream that spans a change of user has no single right result.
            plan.streams(call_timeout, retries);
        }
        plan.subscriptions();
        plan.publishes();
        plan.permissions();
        plan.faults(retries);
        let mut steps = plan.take();
        if !retries && steps.contains(&(0, Step::Token(TokenFault::Hangs))) {
            // A refresh would replace the call that hangs, which the client has to abandon by itself.
            steps.retain(|(_, step)| *step != Step::Refresh);
        }
        plan.ending();
        let user = if anonymous {
            String::new()
        } else {
            names.user("anna")
        };
        Self {
            call_timeout,
            policy,
            limits,
            user,
            retries,
            steps,
            ending: plan.take(),
        }
    }
}

struct Planner<'a> {
    rng: StdRng,
    names: &'a Names,
    steps: Vec<(u64, Step)>,
    /// How many names of subscriptions and messages are taken.
    count: u64,
}

impl Planner<'_> {
    fn one_in(&mut self, count: u32) -> bool {
        self.rng.random_ratio(1, count)
    }

    fn within(&mut self, range: Range<u64>) -> u64 {
        self.rng.random_range(range)
    }

    fn pick<T: Copy>(&mut self, among: &[T]) -> T {
        among[self.rng.random_range(0..among.len())]
    }

    fn add(&mut self, at: u64, step: Step) {
        self.steps.push((at, step));
    }

    fn take(&mut self) -> Vec<(u64, Step)> {
        self.steps.sort_by_key(|(at, _)| *at);
        std::mem::take(&mut self.steps)
    }

    fn next_id(&mut self, prefix: char) -> String {
        self.count += 1;
        format!("{prefix}{}", self.count)
    }

    /// Picks a topic, usually one that the user may use.
    fn topic(&mut self) -> Topic {
        match self.within(0..12) {
            0..3 => self.names.public(),
            3..6 => self.names.chat(HOME),
            6..10 => self.names.chat(self.pick(&CHANGING)),
            10 => self.names.chat(FORBIDDEN),
            _ => self
                .names
                .invalid(self.pick(&["Jürgen", "a..b", "a*", "a b"])),
        }
    }

    fn start(&mut self) -> Start {
        match self.within(0..6) {
            0 => Start::Earliest,
            1 => Start::First,
            2 => Start::Last(self.within(1..8)),
            3 => Start::After(self.within(0..6)),
            _ => Start::Latest,
        }
    }

    fn subscribe(&mut self, at: u64, topic: Topic, from: Start, handler: Handler) -> String {
        let name = self.next_id('s');
        self.add(
            at,
            Step::Subscribe {
                name: name.clone(),
                topic,
                from,
                handler,
            },
        );
        name
    }

    fn message(&mut self, topic: Topic, size: usize) -> Message {
        let form = self.pick(&[Form::Text, Form::Json, Form::Bytes]);
        Message {
            id: self.next_id('m'),
            topic,
            form,
            size,
        }
    }

    fn publish(&mut self, at: u64, topic: Topic, size: usize) {
        let message = self.message(topic, size);
        self.add(at, Step::Publish(message));
    }

    /// Takes the network away for a while.
    fn outage(&mut self, during: Range<u64>, connection_policy: ConnectionPolicy, retries: bool) {
        self.add(during.start, Step::SetConnectionPolicy(connection_policy));
        self.add(during.start, Step::InjectFault(Fault::Cut { after: 0 }));
        self.add(
            during.end,
            Step::SetConnectionPolicy(ConnectionPolicy::Forward),
        );
        if retries {
            self.add(during.end, Step::Retry);
        }
    }

    fn subscriptions(&mut self) {
        use Handler::{Hangs, Quick, Slow, Throws};
        // This subscription must last until the client ends. Before it starts, the client may only
        // publish.
        let at = self.pick(&[0, 0, 0, 6_000]);
        self.subscribe(at, self.names.public(), Start::Earliest, Quick);
        for _ in 0..self.within(4..10) {
            let topic = if self.one_in(5) {
                self.names.trimmed()
            } else {
                self.topic()
            };
            let mut at = self.within(at..SPAN);
            for _ in 0..self.pick(&[1, 1, 2, 3]) {
                let (from, handler) = (
                    self.start(),
                    self.pick(&[Quick, Quick, Quick, Slow, Throws, Hangs]),
                );
                let name = self.subscribe(at, topic.clone(), from, handler);
                if self.one_in(3) {
                    let after = self.pick(&[0, 5, 300, 3_000]);
                    self.add(at + after, Step::Unsubscribe(name));
                }
                at += self.pick(&[0, 0, 20, 1_000]);
            }
        }
        if self.one_in(6) {
            self.many_topics();
        }
    }

    /// More topics than fit into a URL, or into a session, after some that were closed before they were ready.
    fn many_topics(&mut self) {
        let at = self.within(0..SPAN / 2);
        for number in 0..self.pick(&[0, 40]) {
            let topic = self.names.topic(HOME, &format!("brief{number}"));
            let both = [Start::Latest, Start::Earliest]
                .map(|from| self.subscribe(at, topic.clone(), from, Handler::Quick));
            for name in both {
                self.add(at, Step::Unsubscribe(name));
            }
        }
        for number in 0..self.pick(&[70, 70, 102]) {
            let topic = self.names.topic(HOME, &format!("{number:0>100}"));
            self.subscribe(at + 500, topic, Start::Latest, Handler::Quick);
        }
    }

    fn publishes(&mut self) {
        for _ in 0..self.within(4..10) {
            let (at, topic) = (self.within(0..SPAN), self.topic());
            for _ in 0..self.pick(&[1, 1, 3, 8]) {
                let topic = if self.one_in(4) {
                    self.topic()
                } else {
                    topic.clone()
                };
                let size = self.pick(&[0, 40, 40, 300, 2_000]);
                self.publish(at, topic, size);
            }
        }
        if self.one_in(2) {
            // A message at or above the limit goes between two small ones.
            let (at, topic) = (self.within(0..SPAN), self.names.chat(HOME));
            for size in [
                40,
                self.pick(&[MAX_PAYLOAD, MAX_PAYLOAD + 1, 300_000, 1_100_000]),
                40,
            ] {
                self.publish(at, topic.clone(), size);
            }
        }
        if self.one_in(3) {
            // Together these are larger than the smaller limit of the proxy.
            let at = self.within(0..SPAN);
            for number in 0..7 {
                self.publish(
                    at,
                    self.names.topic(HOME, &format!("large{number}")),
                    35_000,
                );
            }
        }
        if self.one_in(3) {
            self.bulk();
        }
        for _ in 0..self.within(1..4) {
            let (at, topic) = (self.within(0..SPAN), self.topic());
            self.add(at, Step::Page(topic));
        }
    }

    fn bulk(&mut self) {
        let at = self.within(0..SPAN);
        let count = if self.one_in(8) {
            1_100
        } else {
            self.within(2..40)
        };
        let bulk = |number| self.names.topic(HOME, &format!("bulk{}", number % 5));
        let topics: Vec<Topic> = (0..count).map(bulk).collect();
        let mut messages: Vec<Message> = topics
            .into_iter()
            .map(|topic| self.message(topic, 20))
            .collect();
        match self.within(0..4) {
            0 => messages[0].size = MAX_PAYLOAD + 1,
            1 => messages[0].topic = self.names.chat(FORBIDDEN),
            _ => {}
        }
        self.add(at, Step::Bulk(messages));
        self.publish(at, self.names.public(), 40);
    }

    fn streams(&mut self, call_timeout: Duration, retries: bool) {
        for number in 0..self.within(0..3) {
            let topic = self.names.topic(HOME, &format!("stream{number}"));
            let (at, writer) = (self.within(0..SPAN / 2), self.one_in(2));
            let impatient = call_timeout < Duration::from_secs(5);
            // An outage makes a client with a short timeout time out, and fills the queue of any
            // other.
            let (count, every) = if !impatient && self.one_in(10) {
                (1_400, 4)
            } else {
                (30, 250)
            };
            let mut words: Vec<Message> = (0..count)
                .map(|_| self.message(topic.clone(), 10))
                .collect();
            // Without a writer, an invalid message does not fail the others.
            if writer && self.one_in(4) {
                words[10].size = MAX_PAYLOAD + 1;
            }
            self.add(
                at,
                Step::Stream {
                    words,
                    every: Duration::from_millis(every),
                    writer,
                },
            );
            self.subscribe(at + 1_000, topic, Start::First, Handler::Quick);
            if number == 0 && self.one_in(2) {
                self.outage(at + 200..at + 5_500, ConnectionPolicy::Down, retries);
            }
        }
    }

    fn tokens(&mut self) {
        if self.one_in(8) {
            self.add(0, Step::Token(TokenFault::Hangs));
        }
        for _ in 0..self.within(0..3) {
            let (at, time) = (
                self.within(0..SPAN),
                Duration::from_millis(self.within(500..7_000)),
            );
            let mishaps = [
                TokenFault::Throws(time),
                TokenFault::Throws(time),
                TokenFault::Garbles(time),
                TokenFault::Lags(time / 2),
                TokenFault::Hangs,
            ];
            let token_fault = self.pick(&mishaps);
            self.add(at, Step::Token(token_fault));
        }
        if self.one_in(3) {
            let at = self.within(0..SPAN);
            self.add(at, Step::Refresh);
        }
    }

    fn permissions(&mut self) {
        for at in REVOCATIONS {
            let room = self.pick(&CHANGING);
            match self.within(0..5) {
                0 => self.add(at, Step::Revoke),
                choice @ (1 | 2) => {
                    self.subscribe(
                        at - 1_500,
                        self.names.chat(room),
                        Start::Latest,
                        Handler::Quick,
                    );
                    self.add(at, Step::Remove(room));
                    self.add(
                        at,
                        if choice == 1 {
                            Step::Revoke
                        } else {
                            Step::Refresh
                        },
                    );
                }
                _ => {}
            }
        }
        // The client is not told of a new room: it has to fetch a token when it is refused.
        for _ in 0..self.within(0..3) {
            let (at, room, from) = (
                self.within(1_000..SPAN),
                self.pick(&[1, 2, 3, 3]),
                self.start(),
            );
            self.add(at, Step::Grant(room));
            match self.within(0..4) {
                0 => self.publish(at, self.names.chat(room), 40),
                1 => self.add(at, Step::Page(self.names.chat(room))),
                _ => drop(self.subscribe(at, self.names.chat(room), from, Handler::Quick)),
            }
        }
    }

    fn logins(&mut self, anonymous: bool, retries: bool) {
        let next = self.names.user(self.pick(&["anna", "ben", "ben"]));
        let users = if anonymous {
            [next, String::new()]
        } else {
            [String::new(), next]
        };
        let first = self.within(2_000..SPAN / 2);
        let second = first + self.within(1_000..SPAN / 2);
        if self.one_in(2) {
            self.outage(first - 500..first + 3_000, ConnectionPolicy::Down, retries);
        }
        for (at, user) in [first, second].into_iter().zip(users) {
            for topic in [self.names.public(), self.names.chat(HOME)] {
                let before = self.pick(&[0, 200]);
                self.publish(at - before, topic, 40);
            }
            self.add(at, Step::LogIn(user));
            let (after, from) = (self.pick(&[0, 700]), self.start());
            self.subscribe(at + after, self.names.chat(HOME), from, Handler::Quick);
            self.publish(at + after, self.names.public(), 40);
        }
    }

    fn faults(&mut self, retries: bool) {
        for _ in 0..self.within(0..if retries { 5 } else { 3 }) {
            let (at, millis) = (self.within(0..SPAN), self.within(200..2_500));
            let time = Duration::from_millis(millis);
            let after = self.pick(&[0, 20, 150, 400]);
            match self.within(0..6) {
                0 => self.add(at, Step::InjectFault(Fault::Delay(time))),
                1 => self.add(at, Step::InjectFault(Fault::Swallow(time))),
                2 => self.outage(at..at + millis, ConnectionPolicy::BadGateway, retries),
                3 => self.outage(at..at + 2 * millis, ConnectionPolicy::Down, retries),
                _ => self.add(at, Step::InjectFault(Fault::Cut { after })),
            }
            // A message is on its way when the fault begins.
            self.publish(at + 1, self.names.public(), 40);
        }
        if self.one_in(3) {
            let (at, node) = (self.within(0..SPAN), self.pick(&[0, 1, 2]));
            self.add(at, Step::Kill(node));
        }
    }

    /// Somebody else signs in, or the user signs out, while messages wait.
    fn ending(&mut self) {
        if self.one_in(2) {
            return;
        }
        let user = (!self.one_in(3)).then(|| self.names.user("carla"));
        if !self.one_in(3) {
            self.outage(0..1_500, ConnectionPolicy::Down, true);
        }
        for topic in [self.names.public(), self.names.chat(HOME)] {
            self.publish(300, topic, 40);
        }
        self.add(300, Step::Replace(user));
        let step = if self.one_in(2) {
            Step::Revoke
        } else {
            Step::Refresh
        };
        self.add(300, step);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_seed_fixes_its_scenario() {
        let of = |seed| Scenario::of(seed, &Names("run".to_owned()));
        for seed in 1..100 {
            assert_eq!(of(seed), of(seed));
            assert_ne!(of(seed), of(seed + 1));
        }
    }
}
