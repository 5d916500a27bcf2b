mod budget;
mod deadlines;
mod fairness;
mod saturation;
mod sessions;

use super::*;

const MS: fn(u64) -> Duration = Duration::from_millis;
const N1: NodeId = NodeId(1);
const LEADER: Stage = Stage::Publish(N1);

/// Returns the flow of `subject`, or of `tenant/subject`.
fn flow(name: &str) -> Flow {
    let (tenant, subject) = name.split_once('/').unzip();
    let flow = Flow::new(Some(&subject.unwrap_or(name).into()), None);
    flow.in_tenant(tenant.map(TenantId::of).unwrap_or_default())
}

fn response(sent: Duration) -> Option<Response> {
    Some(Response {
        sent,
        has_succeeded: true,
        read: None,
    })
}

/// A node whose waiters are named after their subjects.
struct Node {
    now: Duration,
    windows: Windows<String>,
    turns: Turns<&'static str>,
    /// What the other nodes answer when they are asked.
    answer: Option<Saturation>,
}

impl Node {
    fn new() -> Self {
        Self {
            now: MS(1_000),
            windows: Windows::new(MS(100), 64 << 20),
            turns: Turns::default(),
            answer: None,
        }
    }

    fn request(&mut self, stage: Stage, who: &str, wait: Wait, load: Load) -> Entry {
        let flow = flow(who);
        let request = Request {
            load,
            ..Request::new(stage, &flow, wait, self.now)
        };
        self.windows.enter(self.now, &request, || who.to_owned())
    }

    fn enter(&mut self, stage: Stage, who: &str, wait: Wait, weight: u64) -> Entry {
        self.request(stage, who, wait, Load { weight, bytes: 0 })
    }

    /// Takes all the places that the subject `noisy` gets without waiting.
    fn fill(&mut self, stage: Stage) -> Vec<Place> {
        let next = || match self.enter(stage, "noisy", Wait::Request, 1) {
            Entry::Admitted(place) => Some(place),
            Entry::Waiting(ticket) => {
                self.windows.cancel(stage, ticket);
                None
            }
            Entry::Refused(_) => panic!("refused without waiting"),
        };
        std::iter::from_fn(next).collect()
    }

    /// Returns who has been decided on, and whether they were admitted.
    fn decided(&mut self) -> Vec<(&'static str, bool)> {
        let decisions = self.windows.take_decisions().into_iter();
        let named = |(who, place): (String, Result<_, _>)| (&*who.leak(), place.is_ok());
        decisions.map(named).collect()
    }

    /// Advances the time by a millisecond, and ticks and answers when that is due.
    fn step(&mut self) {
        self.now += MS(1);
        if (self.now.as_millis()).is_multiple_of(Windows::<()>::TICK.as_millis()) {
            for node in self.windows.take_nodes_to_ask() {
                (self.windows).on_saturation(self.now, node, self.answer, Duration::ZERO);
            }
            self.windows.tick(self.now, &self.turns);
        }
    }

    fn pass(&mut self, ms: u64) -> Vec<(&'static str, bool)> {
        (0..ms).for_each(|_| self.step());
        self.decided()
    }

    fn park(&mut self, class: Class, who: &'static str, count: usize) {
        for _ in 0..count {
            self.turns.push(self.now, (class, &flow(who)), false, who);
        }
    }

    fn report(&mut self) -> Report {
        self.windows.take_report(self.now, &mut self.turns)
    }
}
