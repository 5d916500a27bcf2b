//! The admin service for the history files: it authorizes scrubs, lower budgets and the repair of
//! damage.

use bytesize::ByteSize;
use fanfare_core::code::Code;
use fanfare_core::id::ShardId;
use fanfare_core::receipt::Refusal;
use fanfare_core::view::Outcome;
use fanfare_rpc::public::{Caller, Reply};
use fanfare_rpc::storage::{HistoryAdmin, ScrubStatus};

use super::Admin;
use super::storage::StorageAdmin;

impl HistoryAdmin for Admin {
    fn start_scrub(&self, caller: Caller) -> Reply<ScrubStatus> {
        self.as_operator(&caller, |admin, operator| async move {
            let started = admin.storage()?.request_scrub();
            let touched = "the history files of this node";
            operator.log_action("scrub requested", &admin.handle.node(), &touched, &started);
            started
        })
    }

    fn scrub_status(&self, caller: Caller) -> Reply<ScrubStatus> {
        self.as_operator(&caller, |admin, _| async move {
            Ok(admin.storage()?.scrub_status())
        })
    }

    fn confirm_budget(&self, caller: Caller, bytes: u64) -> Reply<()> {
        self.as_operator_to_completion(&caller, move |admin, operator| async move {
            let confirmed = admin.storage()?.confirm_budget(bytes).await;
            let touched = format!("history beyond a budget of {bytes} bytes");
            let node = admin.handle.node();
            operator.log_action("lower budget confirmed", &node, &touched, &confirmed);
            confirmed
        })
    }

    fn accept_damage(&self, caller: Caller, shard: ShardId) -> Reply<u64> {
        self.as_operator(&caller, |admin, operator| async move {
            let storage = admin.storage()?.clone();
            let accept = async move {
                let accepted = storage.accept_damage(shard).await;
                let touched = match &accepted {
                    Ok(topics) => format!("unreadable messages of {topics} topics"),
                    Err(_) => "unreadable messages".to_owned(),
                };
                let what = format!("shard {shard}");
                operator.log_action("data loss accepted", &what, &touched, &accepted);
                accepted
            };
            // A large shard may take longer than the caller waits. The repair continues then, and
            // is still logged.
            let accept = admin.stop.clone().run_until_cancelled_owned(accept);
            match admin.tracker.spawn(accept).await {
                Ok(Some(accepted)) => accepted,
                Ok(None) | Err(_) => {
                    let why = "the node stopped during the repair: run it again";
                    Err(Refusal::new(Code::OutcomeUnknown, why))
                }
            }
        })
    }
}

impl StorageAdmin {
    /// Puts this node's unconfirmed budget into effect, if it has this many bytes.
    async fn confirm_budget(&self, bytes: u64) -> Result<(), Refusal> {
        let unconfirmed = self.handle.unconfirmed_budget();
        let Some(unconfirmed) = unconfirmed.filter(|own| own.bytes == bytes) else {
            let why = format!(
                "no budget of {} waits for confirmation on this node: see `fanfare cluster status`",
                ByteSize(bytes)
            );
            return Err(Refusal::new(Code::InvalidArgument, why).field("bytes"));
        };
        match self.handle.confirm_budget(unconfirmed).await {
            Ok(Outcome::Refused(refusal)) => Err(Refusal::new(Code::NotReady, refusal.to_string())),
            Ok(_) => Ok(()),
            Err(error) => {
                let why =
                    format!("{error}: `fanfare cluster status` shows if the budget still waits");
                Err(Refusal::new(Code::OutcomeUnknown, why))
            }
        }
    }
}
