//! The admin service that a replay of the audit log needs.

use fanfare_edge::audit::Withdrawal;
use fanfare_rpc::audit::{Ancestry, AuditAdmin, AuthorDeletion, PastRevocation};
use fanfare_rpc::public::{Caller, Reply};

use super::Admin;
use super::revoke::check_argument;

impl AuditAdmin for Admin {
    fn ancestry(&self, caller: Caller) -> Reply<Ancestry> {
        self.as_operator(&caller, |admin, _| async move {
            admin.require_view()?;
            let view = admin.handle.view().borrow().clone();
            Ok(Ancestry {
                cluster: view.cluster.to_string(),
                lineage: view.lineage().to_string(),
                predecessor: view.predecessor.unwrap_or(view.lineage()).to_string(),
                is_held: view.is_held(),
                snapshot_ms: view.hold.as_ref().and_then(|hold| hold.snapshot_ms),
            })
        })
    }

    fn repeat_revocation(&self, caller: Caller, past: PastRevocation) -> Reply<()> {
        self.as_operator(&caller, |admin, operator| async move {
            admin.edge.revoker()?.repeat(operator, past).await
        })
    }

    fn log_author_deletion(&self, caller: Caller, deletion: AuthorDeletion) -> Reply<()> {
        self.as_operator(&caller, |admin, operator| async move {
            let AuthorDeletion {
                author,
                pattern,
                elapsed_ms,
            } = deletion;
            check_argument(&author)?;
            let withdrawal = Withdrawal::Author {
                author: author.clone(),
                pattern: pattern.to_string(),
                before_ms: admin.clock.wall_ms().saturating_sub(elapsed_ms),
            };
            operator.log_withdrawal(
                "author erased",
                &author,
                &pattern,
                Some(withdrawal),
                &Ok(()),
            );
            Ok(())
        })
    }
}
