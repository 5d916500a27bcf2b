//! Checks publisher order (C3): if one stream sends two drafts to a topic, and both are acked
//! without a retry, the first has the lower position.

use std::collections::BTreeMap;

use crate::drafts::{DraftId, Drafts};
use crate::observation::Position;
use crate::verdict::{Report, Verdict};

/// The drafts of one topic, by stream, in the order in which they were sent.
#[derive(Debug, Default)]
pub(crate) struct Order {
    sent: BTreeMap<String, Vec<DraftId>>,
}

impl Order {
    pub(crate) fn sent(&mut self, stream: String, draft: DraftId) {
        self.sent.entry(stream).or_default().push(draft);
    }

    pub(crate) fn check(&self, topic: &str, drafts: &Drafts, report: &mut Report) {
        for (stream, sent) in &self.sent {
            let mut highest: Option<(Position, &str)> = None;
            for draft in sent.iter().filter_map(|id| drafts.get(*id)) {
                let Some(at) = draft.acked.filter(|_| draft.attempts == 1) else {
                    continue;
                };
                match highest {
                    Some((before, first)) if before > at => {
                        report.record_violation(Verdict::PublisherOrder, topic, || {
                            format!(
                                "stream {stream} sent draft {first} before {}, placed at {before} and {at}",
                                draft.name
                            )
                        });
                    }
                    _ => highest = Some((at, &draft.name)),
                }
            }
        }
    }
}
