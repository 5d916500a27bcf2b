//! One round of the relay: which drafts it publishes, and what then happens to each row.

use super::row::{Row, RowId};
use crate::code::Code;
use crate::fence::Fence;
use crate::id::Term;
use crate::leader::accounting::refusals::is_undecided;
use crate::message::{Draft, Key};
use crate::receipt::Refusal;

/// The codes that are always the row's fault.
const PERMANENT: [Code; 6] = [
    Code::InvalidArgument,
    Code::InvalidPayload,
    Code::InvalidTopic,
    Code::LimitExceeded,
    Code::PayloadTooLarge,
    Code::TopicNotFound,
];

/// Returns true if the row is set aside. After any other refusal, it is published again.
fn is_permanent(refusal: &Refusal) -> bool {
    // Only `unset` makes room for values, and such rows would wait behind this one.
    let are_values_full =
        refusal.code == Code::StorageFull && refusal.field.as_deref() == Some("set");
    PERMANENT.contains(&refusal.code) || refusal.end.is_some() || are_values_full
}

/// Why a row leaves the queue.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Disposal {
    /// The row is deleted.
    Published,
    /// The row stays in the table, with this error.
    Rejected(String),
    /// The row no longer exists.
    Missing,
}

impl Disposal {
    fn rejected(refusal: &Refusal) -> Self {
        Self::Rejected(format!("{}: {}", refusal.wire_code(), refusal.detail))
    }
}

/// The result of a round.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Settlement {
    /// The rows that leave the queue.
    pub rows: Vec<(RowId, Disposal)>,
    /// Why the other rows stay taken.
    pub error: Option<String>,
}

/// A round whose drafts are being published.
#[derive(Debug, Default)]
pub struct Round {
    /// The row of each draft.
    pending: Vec<RowId>,
    settlement: Settlement,
}

impl Round {
    /// Returns a round and its drafts, which must be published `in_order` on a new stream.
    ///
    /// `confirmed` is the term in which a majority confirmed this node after the rows were read.
    pub fn new(fence: Fence, rows: Vec<Row>, confirmed: Option<Term>) -> (Self, Vec<Draft>) {
        let (mut round, mut drafts) = (Self::default(), Vec::new());
        if confirmed != Some(fence.term) {
            let error = "no majority has confirmed that this node leads shard 0";
            round.settlement.error = Some(error.to_owned());
            return (round, drafts);
        }
        let settled = &mut round.settlement.rows;
        for Row { id, columns } in rows {
            let key = Key::of_outbox(id.key.to_be_bytes(), fence);
            match columns.map(|columns| columns?.into_draft(key)) {
                Some(Ok(draft)) => {
                    round.pending.push(id);
                    drafts.push(draft);
                }
                Some(Err(refusal)) => settled.push((id, Disposal::rejected(&refusal))),
                None => settled.push((id, Disposal::Missing)),
            }
        }
        (round, drafts)
    }

    /// Returns the drafts to publish again within this round, by their index, in order.
    ///
    /// Those are the drafts of full tenants that wait for a measurement. A failed round would delay
    /// all other rows, and after its backoff the measurement could be too old again. No draft is
    /// repeated if others must be too, because it could overtake them.
    pub fn undecided(results: &[Result<(), Refusal>]) -> Vec<usize> {
        let mut undecided = Vec::new();
        for (at, result) in results.iter().enumerate() {
            match result {
                Err(refusal) if is_undecided(refusal) => undecided.push(at),
                Err(refusal) if !is_permanent(refusal) => return Vec::new(),
                Ok(()) | Err(_) => {}
            }
        }
        undecided
    }

    /// Ends the round with the results of its drafts, in order. They may stop after a refusal.
    pub fn settle(self, results: impl IntoIterator<Item = Result<(), Refusal>>) -> Settlement {
        let Settlement {
            mut rows,
            mut error,
        } = self.settlement;
        for (id, result) in self.pending.into_iter().zip(results) {
            match result {
                Ok(()) => rows.push((id, Disposal::Published)),
                Err(refusal) if is_permanent(&refusal) => {
                    rows.push((id, Disposal::rejected(&refusal)));
                }
                Err(refusal) => error = error.or_else(|| Some(explain(&refusal))),
            }
        }
        Settlement { rows, error }
    }
}

fn explain(refusal: &Refusal) -> String {
    let Refusal { code, detail, .. } = refusal;
    match &refusal.topic {
        _ if *code == Code::ExpectationFailed => {
            "another node has taken over the outbox".to_owned()
        }
        Some(topic) => format!("{code}: cannot publish to `{topic}`: {detail}"),
        None => format!("{code}: {detail}"),
    }
}
