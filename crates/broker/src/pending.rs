//! A request for a topic that may have to wait at the leader, together with its reply channel.

use std::sync::Arc;
use std::time::Duration;

use fanfare_core::attach::LinkId;
use fanfare_core::gap::{Page, Resumed};
use fanfare_core::leader::{Request, TopicRejection, Use};
use fanfare_core::link::{
    AttachId, Ended, PageRequest, ReadError, Redirect, ResumeRequest, Verdict,
};
use fanfare_core::name::TopicName;
use tokio::sync::oneshot;

use crate::deliver::{AttachRequest, DeliveryLink};
use crate::publish::Work;

/// The reply channel of a read. Sending fails harmlessly if the reader is gone.
pub(crate) type Reply<T> = oneshot::Sender<Result<T, ReadError>>;

/// One request. Permits bound the number of these.
pub(crate) enum Pending {
    /// A request to follow the topic. The response goes to the link's send queue.
    Attach(Arc<DeliveryLink>, AttachRequest),
    /// A draft, with the permits for its bytes.
    Publish(Box<Work>),
    /// Reads of an ephemeral topic.
    Resume(ResumeRequest, Reply<Resumed>),
    Page(PageRequest, Reply<Page>),
}

impl Request for Pending {
    fn draft_topic(&self) -> Option<&TopicName> {
        match self {
            Self::Publish(work) => Some(&work.draft.topic),
            Self::Attach(..) | Self::Resume(..) | Self::Page(..) => None,
        }
    }

    fn is_expired(&self, now: Duration) -> bool {
        match self {
            Self::Publish(work) => work.deadline <= now,
            Self::Resume(_, reply) => reply.is_closed(),
            Self::Page(_, reply) => reply.is_closed(),
            Self::Attach(..) => false,
        }
    }
}

impl Pending {
    pub(crate) fn topic(&self) -> &TopicName {
        match self {
            Self::Attach(_, request) => &request.attach.topic,
            Self::Publish(work) => &work.draft.topic,
            Self::Resume(request, _) => &request.topic,
            Self::Page(request, _) => &request.topic,
        }
    }

    /// Returns how the request uses the topic.
    pub(crate) fn to(&self) -> Use {
        match self {
            Self::Attach(..) => Use::Listen,
            Self::Publish(_) => Use::Publish,
            Self::Resume(..) | Self::Page(..) => Use::Read,
        }
    }

    /// Returns whether this is the attach request `id` of `link`.
    pub(crate) fn attaches(&self, link: LinkId, id: AttachId) -> bool {
        match self {
            Self::Attach(of, request) => of.id == link && request.attach.id == id,
            Self::Publish(_) | Self::Resume(..) | Self::Page(..) => false,
        }
    }

    pub(crate) fn refuse(self, why: &TopicRejection) {
        let topic = self.topic().clone();
        let to_reader = ReadError::Refused(why.to_reader(topic.clone()));
        let to_publisher = Verdict::Refused(why.to_publisher(topic));
        self.end(why.to_listener(), to_publisher, to_reader);
    }

    /// Redirects the request, because this replica does not lead the shard.
    pub(crate) fn reroute(self, to: Redirect) {
        self.end(
            Ended::NotLeader(to),
            Verdict::Reroute(to),
            ReadError::Reroute(to),
        );
    }

    fn end(self, to_listener: Ended, to_publisher: Verdict, to_reader: ReadError) {
        match self {
            Self::Attach(link, request) => {
                link.put(|queue| queue.end(request.attach.id, to_listener));
            }
            Self::Publish(work) => work.ticket.end(to_publisher),
            Self::Resume(_, reply) => drop(reply.send(Err(to_reader))),
            Self::Page(_, reply) => drop(reply.send(Err(to_reader))),
        }
    }
}
