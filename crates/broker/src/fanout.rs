//! Connects a topic's feed to the delivery links of its listeners. `core` decides what to send, and
//! this module queues it in the links' outboxes.

use std::sync::Arc;

use fanfare_core::attach::{LinkId, Listener, Notice, Pushed};
use fanfare_core::ephemeral::Appended;
use fanfare_core::leader::Feed;
use fanfare_core::link::{AttachId, Ended, Live};
use fanfare_core::message::Draft;
use fanfare_core::rule::Rules;
use fanfare_core::shard::Shard;

use crate::deliver::{AttachRequest, DeliveryLink};
use crate::leadership::Leadership;
use crate::watched::Reader;

/// A topic's feed and the links of its listeners.
pub(crate) struct Fanout {
    /// Use directly only for calls that produce no notices for listeners.
    pub(crate) feed: Feed,
    lead: Arc<Leadership>,
    /// Buffers a durable topic's new messages, because retention may trim them before they are
    /// sent.
    pub(crate) reader: Arc<Reader>,
    /// The listeners' links, without duplicates.
    links: Vec<Arc<DeliveryLink>>,
}

impl Fanout {
    pub(crate) fn new(feed: Feed, lead: Arc<Leadership>, reader: Arc<Reader>) -> Self {
        Self {
            feed,
            lead,
            reader,
            links: Vec::new(),
        }
    }

    /// Handles an attach request against the current state of the shard.
    pub(crate) fn attach(
        &mut self,
        link: &Arc<DeliveryLink>,
        request: AttachRequest,
        shard: &Shard,
    ) {
        let AttachRequest { attach, slot } = request;
        let listener = Listener {
            link: link.id,
            id: attach.id,
        };
        let (term, now) = (self.lead.term, self.lead.running_ms());
        match self.feed.attach(listener, attach.after, term, shard, now) {
            Ok(attached) => {
                if matches!(attached.live, Live::Yes(_)) {
                    self.lead.deps.metrics.attached.inc();
                    if !self.links.iter().any(|known| known.id == link.id) {
                        self.links.push(Arc::clone(link));
                    }
                }
                let topic = attach.topic.hash64();
                link.put(|queue| queue.attached(self.lead.shard, topic, attached));
            }
            Err(why) => link.put(|queue| queue.end(attach.id, why)),
        }
        drop(slot);
    }

    /// Sends listeners the messages appended to a durable topic since the last call.
    pub(crate) fn send_new_messages(&mut self) {
        loop {
            let update = {
                // The read lock blocks appends, so the reader's buffer ends at the topic's head.
                let shard = self.lead.replica.read();
                self.feed.offer_new_messages(&shard, self.reader.take())
            };
            self.dispatch(update.notices);
            if !update.more {
                return;
            }
        }
    }

    /// Sequences a draft of an ephemeral topic. Returns `None` if the topic is no longer ephemeral.
    pub(crate) fn publish(&mut self, draft: &Draft) -> Option<Appended> {
        let (running, wall) = (self.lead.running_ms(), self.lead.clock.wall_ms());
        let (appended, notices) = self.feed.publish(draft, running, wall)?;
        self.dispatch(notices);
        Some(appended)
    }

    pub(crate) fn on_rules(&mut self, rules: Rules) {
        let notices = self.feed.on_rules(rules, self.lead.running_ms());
        self.dispatch(notices);
    }

    /// Drops `bytes` of an ephemeral topic's history and returns the number of messages dropped.
    pub(crate) fn evict_history(&mut self, bytes: u64) -> u64 {
        let (dropped, notices) = self.feed.evict_history(bytes);
        self.dispatch(notices);
        dropped
    }

    /// Ends all attachments.
    pub(crate) fn end_all(&mut self, why: &Ended) {
        let notices = self.feed.end_all(why);
        self.dispatch(notices);
        self.links.clear();
    }

    pub(crate) fn detach(&mut self, link: LinkId, id: AttachId) {
        if self.feed.detach(Listener { link, id }) {
            // The edge may have detached before its attach request was answered.
            if let Some(link) = self.links.iter().find(|known| known.id == link) {
                link.put(|queue| queue.detach(id));
            }
            self.forget_idle_links();
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.feed.listeners().is_empty()
    }

    fn dispatch(&mut self, notices: Vec<Notice>) {
        if notices.is_empty() {
            return;
        }
        let now = self.lead.clock.now();
        let mut gone = false;
        for notice in notices {
            let listener = match &notice {
                Notice::Run(listener, _) | Notice::Ended(listener, _) => *listener,
            };
            let Some(link) = self.links.iter().find(|link| link.id == listener.link) else {
                self.feed.detach(listener);
                continue;
            };
            match notice {
                Notice::Run(listener, run) => {
                    let count = run.messages.len() as u64;
                    if link.put(|queue| queue.queue_run(listener.id, run, now)) == Pushed::Ended {
                        gone |= self.feed.detach(listener);
                    } else {
                        self.lead.deps.metrics.runs.inc();
                        self.lead.deps.metrics.run_messages.add(count);
                    }
                }
                Notice::Ended(listener, why) => {
                    gone = true;
                    if why == Ended::Lagging {
                        self.lead.deps.metrics.lagging.inc();
                    }
                    link.put(|queue| queue.end(listener.id, why));
                }
            }
        }
        if gone {
            self.forget_idle_links();
        }
    }

    fn forget_idle_links(&mut self) {
        let listeners = self.feed.listeners();
        self.links
            .retain(|link| listeners.iter().any(|listener| listener.link == link.id));
    }
}

/// Ends the remaining attachments, so that their edges attach again.
impl Drop for Fanout {
    fn drop(&mut self) {
        self.end_all(&Ended::StreamEnded);
    }
}
