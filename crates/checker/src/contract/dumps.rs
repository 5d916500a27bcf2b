//! Records what the nodes hold at the end of the run.

use super::ContractChecker;
use crate::drafts::number;
use crate::finals::{self, Dump};
use crate::observation::{Event, Line, Position};

impl ContractChecker {
    pub(super) fn dump(&mut self, line: &Line) {
        let Event::Final {
            node,
            topic,
            class,
            epoch,
            start,
            head,
            chain,
            rows,
        } = &line.event
        else {
            return;
        };
        self.report.finals += 1;
        self.dumped.insert(node.clone());
        let id = self.id(topic);
        let state = self.split(id).0;
        let durable = class.eq_ignore_ascii_case("durable");
        state.durable.get_or_insert(durable);
        let bit = finals::bit(state.finals.dumps.len());
        let offsets = rows.iter().map(|row| row.offset);
        state.finals.dumps.push(Dump {
            node: node.clone(),
            epoch: *epoch,
            start: *start,
            head: *head,
            chain: number(chain),
            rows: offsets.clone().min().zip(offsets.max()),
        });
        for row in rows {
            let (at, hash) = (Position::new(*epoch, row.offset), number(&row.hash));
            self.placed(id, at, hash, &row.draft, |slot| slot.holders |= bit);
        }
    }
}
