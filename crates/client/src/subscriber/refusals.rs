//! Refusals that a subscriber recovers from: of one topic among several, of a topic that a newer
//! token may grant, of a URL that is too long, and of a transport.

use fanfare_protocol::spelling::Named;
use fanfare_types::code::{Advice, Code};
use fanfare_types::name::TopicName;

use super::{Entry, Event, Stopped, Subscriber};
use crate::credential::Cause;
use crate::server_error::{Ending, ServerError};
use crate::transport::{TopicEnd, Transport};

/// The lowest URL limit. If even this is too long, the topics are not the cause.
const MIN_URL_LIMIT: usize = 400;

impl Subscriber {
    /// Handles the refusal of one topic on a WebSocket. The session continues unless the refusal
    /// concerns more than that topic.
    pub(super) fn on_refused_in_session(
        &mut self,
        error: Box<ServerError>,
    ) -> Result<Option<Event>, Stopped> {
        let ending = Ending::Told(error);
        let cause = self.credential.on_error(&ending);
        match cause != Cause::Token && self.on_refused(&ending, cause)? {
            true => Ok(None),
            false => self.on_end(ending),
        }
    }

    /// Returns whether the refusal was handled, by ending topics or by parking them until there is
    /// a newer token.
    pub(super) fn on_refused(&mut self, ending: &Ending, cause: Cause) -> Result<bool, Stopped> {
        let Ending::Told(error) = ending else {
            return Ok(false);
        };
        let is_denied = cause == Cause::Denied;
        if !is_denied && error.advice() != Advice::GiveUp {
            return Ok(false);
        }
        if is_denied && self.park_pattern(ending) {
            return Ok(true);
        }
        let Some(topic) = self.refused_topic(error) else {
            if !is_denied {
                return Ok(false);
            }
            // Any of the topics may be the cause.
            let topics: Vec<TopicName> = self.requested().cloned().collect();
            let parked = topics.iter().filter(|topic| self.park(topic, ending));
            return match parked.count() {
                0 => Err(Stopped::Told(error.clone())),
                _ => Ok(true),
            };
        };
        if is_denied && self.park(&topic, ending) {
            return Ok(true);
        }
        if self.topics.len() == 1 {
            self.drop_session();
            return Err(Stopped::Told(error.clone()));
        }
        tracing::warn!(%topic, why = %error, "a topic was refused; the others go on");
        self.queue.push_back(Entry::Left(TopicEnd {
            topic,
            code: Some(error.problem.code.clone()),
            detail: error.problem.detail.clone(),
        }));
        Ok(true)
    }

    /// Returns the topic that caused a refusal, if it is known.
    fn refused_topic(&self, error: &ServerError) -> Option<TopicName> {
        let named = error.problem.topic.as_ref();
        if let Some(topic) = self.requested().find(|topic| Some(*topic) == named) {
            return Some(topic.clone());
        }
        // An older node does not name the first topic beyond its limit. Dropping the last topic
        // until the rest fit has the same result.
        let is_only = self.requested().count() == 1 && error.is(Code::Forbidden);
        let last = self.requested().last().cloned();
        last.filter(|_| is_only || error.is(Code::LimitExceeded))
    }

    /// Returns whether a stream has ended because one of several topics was deleted. A disconnect
    /// does not name that topic, but the refusal of the next request does.
    pub(super) fn has_lost_one_topic(&self, ending: &Ending) -> bool {
        self.topics.len() > 1
            && matches!(ending, Ending::Told(error) if error.is(Code::TopicNotFound))
    }

    /// Parks a topic until there is a newer token. Returns false if a newer token cannot help.
    fn park(&mut self, topic: &TopicName, denial: &Ending) -> bool {
        let interest = self.interests.get(topic);
        if !interest.is_some_and(|interest| self.credential.may_retry(interest)) {
            return false;
        }
        // The session's cursors lack the topic from now on.
        self.progress.on_topic_ended(topic);
        self.unconfirmed.remove(topic);
        self.parked.insert(topic.clone());
        self.parked_at = self.credential.call();
        self.denial = Some(denial.clone());
        if self.requested().next().is_none() {
            self.drop_session();
        }
        true
    }

    /// Handles a topic that a node ended in an open session.
    pub(super) fn on_left(&mut self, end: TopicEnd) {
        let denial = ServerError::local(Code::Forbidden.as_str(), end.detail.as_str());
        if end.code != Some(Named::Known(Code::Forbidden)) || !self.park(&end.topic, &denial.into())
        {
            self.queue.push_back(Entry::Left(end));
        }
    }

    /// Returns true if the next session will spread its topics over more requests, because a URL
    /// was too long.
    pub(super) fn shortens_urls(&mut self, ending: &Ending) -> bool {
        let too_long = matches!(ending, Ending::Told(error) if error.is_url_too_long());
        let can_split = self.requested().count() > 1 && self.transport() != Transport::Ws;
        let shortens = too_long && can_split && self.url_limit / 2 >= MIN_URL_LIMIT;
        if shortens {
            self.url_limit /= 2;
        }
        shortens
    }

    /// Returns true if a proxy refused this transport, and has not refused all the others yet.
    pub(super) fn has_untried_transport(&mut self, ending: &Ending) -> bool {
        let is_from_proxy = matches!(ending, Ending::Told(error) if error.is_from_proxy());
        self.proxy_refusals = (self.proxy_refusals + 1) * usize::from(is_from_proxy);
        is_from_proxy && self.proxy_refusals < self.options.transports.len()
    }

    /// Returns whether an older node refused a separate `from` for each topic.
    pub(super) fn rejects_separate_froms(&self, ending: &Ending) -> bool {
        let of_from = |error: &ServerError| error.problem.field.as_deref() == Some("from");
        let refused = matches!(ending, Ending::Told(error) if of_from(error));
        refused && !self.one_from && self.topics.len() > 1
    }
}
