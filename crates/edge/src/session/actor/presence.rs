//! The frames `join` and `leave` of a session.

use fanfare_core::code::Code;
use fanfare_core::grant::Act;
use fanfare_core::name::TopicName;
use fanfare_core::presence::Join;
use fanfare_core::receipt::Refusal;

use super::{ServerFrame, State, Unsubscribed};
use crate::presence::Visits;

impl State {
    pub(super) fn join(&mut self, id: u64, join: Join) {
        let state = &self.common.state;
        let (rights, client) = (self.control.rights(), self.vitals.client());
        let visits = self.visits.get_or_insert_with(|| Visits::new(state));
        let admitted = visits.admit(state.deps.clock.now());
        match admitted.and_then(|()| visits.join(state, rights, client, &join)) {
            Ok(who) => {
                self.on_joins_changed();
                let (topic, member) = (join.topic, who.id().cloned());
                self.answer(Some(id), ServerFrame::Joined { id, topic, member });
            }
            Err(refusal) => self.refuse(Some(id), refusal.topic(join.topic)),
        }
    }

    pub(super) fn leave_topic(&mut self, id: u64, topic: TopicName) {
        let state = &self.common.state;
        let visits = self.visits.get_or_insert_with(|| Visits::new(state));
        let admitted = visits.admit(state.deps.clock.now());
        match admitted.and_then(|()| visits.leave(&topic)) {
            Ok(()) => {
                self.on_joins_changed();
                let left = Unsubscribed::new(Some(id), topic, None);
                self.answer(Some(id), ServerFrame::Left(left));
            }
            Err(refusal) => self.refuse(Some(id), refusal.topic(topic)),
        }
    }

    /// Ends the visits that new credentials do not allow.
    pub(super) fn check_visits(&mut self) {
        let rights = self.control.rights();
        let over = self.visits.as_mut().map(|visits| visits.on_refresh(rights));
        self.on_joins_changed();
        for topic in over.unwrap_or_default() {
            let detail = "the new credentials do not allow this member in this topic";
            let why = Refusal::new(Code::Forbidden, detail);
            self.tell(ServerFrame::Left(Unsubscribed::new(None, topic, Some(why))));
        }
    }

    /// Updates what operators see: the session's joins, and whether only an open node would allow them.
    pub(super) fn on_joins_changed(&self) {
        let Some(visits) = &self.visits else { return };
        self.vitals.set_joins(visits.topics().cloned().collect());
        let grants = &self.control.rights().grants;
        if visits
            .topics()
            .any(|topic| grants.ends_for(Act::Presence, topic))
        {
            self.vitals.is_let_in();
        }
    }
}
