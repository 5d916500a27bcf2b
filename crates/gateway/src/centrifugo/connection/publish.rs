//! The command `publish`, which a grant, a subscription or the publish proxy can allow.

use std::time::Duration;

use bytes::Bytes;
use fanfare_core::grant::{Act, Grants};
use fanfare_core::message::Draft;
use fanfare_core::name::TopicName;
use fanfare_core::receipt::Refusal;
use fanfare_edge::publish::PublishStream;
use fanfare_edge::session::Command;

use super::{Connection, Link, respond, then};
use crate::centrifugo::command::Publish;
use crate::centrifugo::errors::Failure;
use crate::centrifugo::proxy::Edit;
use crate::centrifugo::publication;
use crate::centrifugo::reply::{Body, ClientInfo, Empty};

const PUBLISH_TIMEOUT: Duration = Duration::from_secs(5);

impl Connection {
    pub(super) fn publish(
        &mut self,
        link: &mut Link<'_>,
        id: u32,
        topic: Result<TopicName, Refusal>,
        request: Publish,
    ) -> Result<(), Failure> {
        if request.kind != 0 {
            return Err(Failure::not_offered("map channels"));
        }
        let (topic, data) = (self.settings.check_regex(topic?)?, request.data);
        if let Some(caller) = &self.caller
            && let Some(asking) = caller.publish(&topic, &request.channel, &data)
        {
            link.pace()?;
            // Later commands wait, so that publications keep their order.
            link.spawn_exclusive(then(asking, move |this, link, edit| {
                let sent = edit.and_then(|edit| this.publish_edited(link, id, topic, data, edit));
                if let Err(failure) = sent {
                    respond(link, id, Err(failure));
                }
            }));
            return Ok(());
        }
        self.check_channel(&topic)?;
        link.gateway().check_data_size(&topic, data.len())?;
        let content = publication::from_client(data, self.sender(&topic))?;
        let draft = publication::draft(topic, content, None);
        if self.publishes_as_subscriber(link, &draft.topic) {
            return self.submit_without_grant(link, id, draft);
        }
        link.submit(Command::Publish {
            id: id.into(),
            draft,
            in_order: false,
        });
        Ok(())
    }

    fn sender(&self, topic: &TopicName) -> ClientInfo {
        let info = self.subscription(topic).map(|one| one.info.clone());
        self.client_info(info.unwrap_or_default())
    }

    /// Returns true if the client's subscription allows what its grants do not.
    fn publishes_as_subscriber(&self, link: &Link<'_>, topic: &TopicName) -> bool {
        self.settings.subscriber_publish.allows(&self.user, topic)
            && link.control().is_subscribed(topic)
            && !link.handle().grants().may(Act::Publish, topic)
    }

    fn publish_edited(
        &mut self,
        link: &mut Link<'_>,
        id: u32,
        topic: TopicName,
        original: Bytes,
        edit: Edit,
    ) -> Result<(), Failure> {
        if edit.version != 0 {
            return Err(Failure::not_offered("versions of publications"));
        }
        let (data, key) = (edit.data().unwrap_or(original), edit.key()?);
        link.gateway().check_data_size(&topic, data.len())?;
        let sender = self.sender(&topic);
        let content = publication::from_proxy(data, sender, edit.tags, edit.skip_history)?;
        self.submit_without_grant(link, id, publication::draft(topic, content, key))
    }

    /// Publishes with the connection's subject and limits. The session itself would check its grants.
    fn submit_without_grant(
        &mut self,
        link: &mut Link<'_>,
        id: u32,
        draft: Draft,
    ) -> Result<(), Failure> {
        let principal = link.control().principal().map_err(Failure::recorded)?;
        let open = || Box::new(link.edge().publish_stream(&principal));
        let stream = PublishStream::clone(self.publishes.get_or_insert_with(open));
        let rights = principal.rights.and(&Grants {
            publish: Vec::from_iter(draft.topic.as_str().parse().ok()),
            ..Grants::default()
        });
        let submitting = async move {
            let room = stream.reserve_next(&draft, false).await;
            room.map(|room| stream.submit(&rights, room, draft, PUBLISH_TIMEOUT, false))
        };
        link.spawn_exclusive(then(submitting, move |_, link, published| {
            let acked = async move { published?.await };
            link.spawn(then(acked, move |_, link, receipt| {
                let result = receipt.map(|_| Body::Publish(Empty {}));
                respond(link, id, result.map_err(Failure::from));
            }));
        }));
        Ok(())
    }
}
