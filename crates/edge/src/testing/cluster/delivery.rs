//! The leader's side of delivery links.

use super::*;

impl Inner {
    /// Ends all attachments.
    pub(super) fn end_all(&mut self, why: &Ended) {
        let all = self.listeners.values_mut();
        let notices = all.flat_map(|listeners| listeners.end_all(why)).collect();
        self.send(notices);
    }

    pub(super) fn send(&mut self, notices: Vec<Notice>) {
        for one in notices {
            let (Notice::Run(who, _) | Notice::Ended(who, _)) = &one;
            let who = *who;
            let Some(link) = self.links.get_mut(&who.link) else {
                continue;
            };
            match one {
                Notice::Run(_, run) => {
                    let _over = link.outbox.queue_run(who.id, run, Duration::ZERO);
                }
                Notice::Ended(_, why) => link.outbox.end(who.id, why),
            }
            link.news.notify_one();
        }
    }

    pub(super) fn receive(&mut self, link: LinkId, messages: EdgeMessage) {
        let node = self.links[&link].node;
        match messages {
            EdgeMessage::Attach(requests) => {
                for Attach {
                    id,
                    shard,
                    topic,
                    after,
                } in requests
                {
                    self.asked.push((node, topic.clone(), after));
                    if self.ignored.contains(&topic) {
                        continue;
                    }
                    let outbox_of =
                        |links: &mut BTreeMap<LinkId, Link>| links.remove(&link).unwrap();
                    let mut row = outbox_of(&mut self.links);
                    if self.lead.leader == Some(node) {
                        let state = &self.shards[&shard];
                        let now = state
                            .resume_from(&topic, Since::Latest, false, self.lead.term)
                            .unwrap();
                        let (limit, bytes) = Listeners::CATCH_UP;
                        let page = after.map(|at| state.page(&topic, at, limit, bytes).unwrap());
                        let listeners = self.listeners.entry(topic.clone()).or_default();
                        let attached = listeners.attach(Listener { link, id }, after, &now, page);
                        row.outbox.attached(shard, topic.hash64(), attached);
                    } else {
                        row.outbox.end(id, Ended::NotLeader(self.lead));
                    }
                    self.links.insert(link, row);
                }
            }
            EdgeMessage::Detach(ids) => {
                for id in ids {
                    self.links.get_mut(&link).unwrap().outbox.detach(id);
                    for listeners in self.listeners.values_mut() {
                        listeners.detach(Listener { link, id });
                    }
                }
            }
            EdgeMessage::Credit(bytes) => self.links.get_mut(&link).unwrap().outbox.credit(bytes),
        }
        self.links[&link].news.notify_one();
    }

    pub(super) fn next_message(&mut self, link: LinkId) -> Option<LeaderMessage> {
        loop {
            let message = self.links.get_mut(&link)?.outbox.next_message()?;
            if matches!(message, LeaderMessage::Run(..)) && self.lose > 0 {
                self.lose -= 1;
                self.lost += 1;
                continue;
            }
            return Some(message);
        }
    }

    pub(super) fn digests(&self, link: LinkId) -> Vec<LeaderMessage> {
        self.links
            .get(&link)
            .map(|link| link.outbox.digests().collect())
            .unwrap_or_default()
    }
}
