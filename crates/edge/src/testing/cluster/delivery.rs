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
                    let _over = link.queue.queue_run(who.id, run, Duration::ZERO);
                }
                Notice::Ended(_, why) => link.queue.end(who.id, why),
            }
            link.news.notify_one();
        }
    }

    pub(super) fn receive(&mut self, link: LinkId, messages: EdgeMessage) {
        match messages {
            EdgeMessage::Attach(requests) => {
                for request in requests {
                    self.attach(link, &request);
                }
            }
            EdgeMessage::Detach(ids) => {
                for id in ids {
                    self.links.get_mut(&link).unwrap().queue.detach(id);
                    for listeners in self.listeners.values_mut() {
                        listeners.detach(Listener { link, id });
                    }
                }
            }
            EdgeMessage::Credit(bytes) => self.links.get_mut(&link).unwrap().queue.credit(bytes),
        }
        self.links[&link].news.notify_one();
    }

    fn attach(&mut self, link: LinkId, request: &Attach) {
        let Link { node, queue, .. } = self.links.get_mut(&link).unwrap();
        let (id, topic, after) = (request.id, &request.topic, request.after);
        self.attach_requests.push((*node, topic.clone(), after));
        if self.ignored.contains(topic) {
            return;
        }
        if self.lead.leader != Some(*node) {
            return queue.end(id, Ended::NotLeader(self.lead));
        }
        let state = &self.shards[&request.shard];
        let now = state.resume_from(topic, Since::Latest, false, self.lead.term);
        let (limit, bytes) = Listeners::CATCH_UP;
        let page = after.map(|at| state.page(topic, at, limit, bytes).unwrap());
        let page = after.zip(page);
        let page = page.map(|(at, page)| self.replicas.hide_deleted(topic, at, page));
        let now = Resumed {
            last_deletion: self.replicas.last_deletion(topic),
            end: self.actions.end(topic),
            ..now.unwrap()
        };
        let listeners = self.listeners.entry(topic.clone()).or_default();
        let attached = listeners.attach(Listener { link, id }, after, &now, page);
        queue.attached(request.shard, topic.hash64(), attached);
    }

    pub(super) fn next_message(&mut self, link: LinkId) -> Option<LeaderMessage> {
        loop {
            let message = self.links.get_mut(&link)?.queue.next_message()?;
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
            .map(|link| link.queue.digests().collect())
            .unwrap_or_default()
    }
}
