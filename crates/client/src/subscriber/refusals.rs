//! Refusals that a subscriber survives: of one topic among several, of a topic that a newer token may grant, of a URL that
//! is too long, and of a transport.

use fanfare_core::code::{Advice, Code};
use fanfare_core::name::TopicName;
use fanfare_protocol::spelling::Named;

use super::{Entry, Event, Stopped, Subscriber};
use crate::credential::Cause;
use crate::told::{Ending, Told};
use crate::transport::{TopicEnd, Transport};

/// URLs are not made shorter than this: if that is too long, the cause is elsewhere.
const SHORTEST_URL: usize = 400;

impl Subscriber {
    /// A WebSocket refused one topic. It goes on if the refusal concerns only that topic.
    pub(super) fn on_refused_in_session(
        &mut self,
        told: Box<Told>,
    ) -> Result<Option<Event>, Stopped> {
        let ending = Ending::Told(told);
        let cause = self.credential.on_error(&ending);
        match cause != Cause::Token && self.on_refused(&ending, cause)? {
            true => Ok(None),
            false => self.on_end(ending),
        }
    }

    /// Returns true if the refusal was dealt with, by ending topics or by letting them wait for a newer token.
    pub(super) fn on_refused(&mut self, ending: &Ending, cause: Cause) -> Result<bool, Stopped> {
        let Ending::Told(told) = ending else {
            return Ok(false);
        };
        let is_denied = cause == Cause::Denied;
        if !is_denied && told.advice() != Advice::GiveUp {
            return Ok(false);
        }
        let Some(topic) = self.culprit(told) else {
            if !is_denied {
                return Ok(false);
            }
            // Any of the topics may be the cause.
            let topics: Vec<TopicName> = self.requested().cloned().collect();
            let parked = topics.iter().filter(|topic| self.park(topic, ending));
            return match parked.count() {
                0 => Err(Stopped::Told(told.clone())),
                _ => Ok(true),
            };
        };
        if is_denied && self.park(&topic, ending) {
            return Ok(true);
        }
        if self.topics.len() == 1 {
            self.drop_session();
            return Err(Stopped::Told(told.clone()));
        }
        tracing::warn!(%topic, why = %told, "a topic was refused; the others go on");
        self.queue.push_back(Entry::Left(TopicEnd {
            topic,
            code: Some(told.problem.code.clone()),
            detail: told.problem.detail.clone(),
        }));
        Ok(true)
    }

    /// The one topic that a refusal is about.
    fn culprit(&self, told: &Told) -> Option<TopicName> {
        let named = told.problem.topic.as_ref();
        if let Some(topic) = self.requested().find(|topic| Some(*topic) == named) {
            return Some(topic.clone());
        }
        // An older node does not name the first topic beyond its limit, but dropping the last one leads there, too.
        let is_only = self.requested().count() == 1 && told.is(Code::Forbidden);
        let last = self.requested().last().cloned();
        last.filter(|_| is_only || told.is(Code::LimitExceeded))
    }

    /// Lets a topic wait for a newer token, if one may grant it.
    fn park(&mut self, topic: &TopicName, denial: &Ending) -> bool {
        let interest = self.interests.get(topic);
        if !interest.is_some_and(|interest| self.credential.may_retry(interest)) {
            return false;
        }
        // The session's cursors lack the topic from now on.
        self.progress.on_topic_ended(topic);
        self.unanswered.remove(topic);
        self.parked.insert(topic.clone());
        self.parked_at = self.credential.call();
        self.denial = Some(denial.clone());
        if self.requested().next().is_none() {
            self.drop_session();
        }
        true
    }

    /// A node ended a topic of an open session.
    pub(super) fn on_left(&mut self, end: TopicEnd) {
        let denial = Told::local(Code::Forbidden.as_str(), end.detail.as_str());
        if end.code != Some(Named::Known(Code::Forbidden)) || !self.park(&end.topic, &denial.into())
        {
            self.queue.push_back(Entry::Left(end));
        }
    }

    /// Returns true if the next session will spread its topics over more requests, because a URL was too long.
    pub(super) fn shortens_urls(&mut self, ending: &Ending) -> bool {
        let too_long = matches!(ending, Ending::Told(told) if told.is_url_too_long());
        let can_split = self.requested().count() > 1 && self.transport() != Transport::Ws;
        let shortens = too_long && can_split && self.url_limit / 2 >= SHORTEST_URL;
        if shortens {
            self.url_limit /= 2;
        }
        shortens
    }

    /// Returns true if a proxy refused this transport, and has not refused all the others yet.
    pub(super) fn has_untried_transport(&mut self, ending: &Ending) -> bool {
        let is_of_proxy = matches!(ending, Ending::Told(told) if told.is_of_proxy());
        self.proxy_refusals = (self.proxy_refusals + 1) * usize::from(is_of_proxy);
        is_of_proxy && self.proxy_refusals < self.options.transports.len()
    }

    /// True if a node of an older release refused to be told for each topic from where on.
    pub(super) fn is_of_from(&self, ending: &Ending) -> bool {
        let of_from = |told: &Told| told.problem.field.as_deref() == Some("from");
        let refused = matches!(ending, Ending::Told(told) if of_from(told));
        refused && !self.one_from && self.topics.len() > 1
    }
}
