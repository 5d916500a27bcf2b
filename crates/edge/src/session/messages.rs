//! What a session is told.

use std::sync::{Arc, OnceLock};

use fanfare_core::name::TopicName;
use fanfare_core::receipt::{Receipt, Refusal};
use tokio::sync::{OwnedSemaphorePermit, oneshot};

use super::attach::Attached;
use super::command::{BadCommand, Command};
use crate::publish::BytePermit;

/// Held from a frame's arrival until it is answered: without one, no frame is read.
pub(crate) type Permit = OwnedSemaphorePermit;

/// What a session hears.
pub(crate) enum Msg {
    Command(Box<Command>, Permit),
    Bad(BadCommand, Permit),
    /// The end of an attachment's wait: which one, whose request, and what became of it.
    Attached {
        serial: u64,
        id: Option<u64>,
        topic: TopicName,
        result: Result<Box<Attached>, Refusal>,
    },
    /// There is room, or none, for the first draft that waits.
    Reserved(Result<BytePermit, Refusal>),
    Published {
        id: u64,
        result: Result<Receipt, Refusal>,
    },
    /// The client has ended the connection. The sender is dropped once all drafts read so far are submitted or refused.
    Closing(oneshot::Sender<()>),
    /// A relay lost the topic of this subscription.
    Lost(u64, Refusal),
    /// Something may be due.
    Tick,
    End(Refusal),
}

/// Tells a session of lost topics. The session is there only after the delivery.
#[derive(Clone, Default)]
pub(crate) struct Lost(Arc<OnceLock<Box<Tell>>>);

type Tell = dyn Fn(Msg) + Send + Sync;

impl Lost {
    /// What a delivery calls.
    pub(crate) fn teller(&self) -> impl Fn(u64, &Refusal) + Send + Sync + 'static {
        let send = self.0.clone();
        move |sub, why| {
            if let Some(send) = send.get() {
                send(Msg::Lost(sub, why.clone()));
            }
        }
    }

    /// Says whom to tell, before anything is attached.
    pub(crate) fn set(&self, send: impl Fn(Msg) + Send + Sync + 'static) {
        self.0.get_or_init(|| Box::new(send));
    }
}
