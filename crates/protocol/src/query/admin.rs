//! The queries of the admin routes.

use fanfare_types::code::Code;
use fanfare_types::name::{TopicName, TopicPattern};
use fanfare_types::receipt::Refusal;
use fanfare_types::rule_change::RuleOptions;

use super::SingleParameters;
use super::delete::{parameters, required};
use crate::field::{reader_topic, refused};

/// The parameters of an admin request.
pub struct AdminQuery<'a>(SingleParameters<'a>);

impl<'a> AdminQuery<'a> {
    /// Reads the part of a URL after `?`, which may have the parameters in `known`.
    pub fn read(query: &'a str, known: &[&str]) -> Result<Self, Refusal> {
        let mut given = parameters(query, known).map_err(|mut refusal| {
            if known.is_empty() {
                refusal.detail = "this request has no query parameters".into();
            }
            refusal
        })?;
        // A script whose variable is empty must not get the sessions of all users.
        for name in ["subject", "tenant"] {
            if given.get(name) == Some("") {
                return Err(refused(name, "must not be empty"));
            }
        }
        // Nor may it make a real change, or one that drops messages.
        for guard in ["dry_run", "may_drop"] {
            given.flag(guard)?;
        }
        given.0.retain(|(_, value)| !value.is_empty());
        Ok(Self(given))
    }

    /// Returns a parameter, unless it is missing or empty.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name)
    }

    /// Returns a parameter that must be given.
    pub fn required(&self, name: &str) -> Result<&str, Refusal> {
        required(&self.0, name)
    }

    /// Returns a parameter that names a topic.
    pub fn topic(&self, name: &str) -> Result<Option<TopicName>, Refusal> {
        let topic = self.get(name).map(reader_topic).transpose();
        topic.map_err(|refusal| refusal.field(name))
    }

    /// Returns the required parameter `pattern`.
    pub fn pattern(&self) -> Result<TopicPattern, Refusal> {
        let pattern = self.required("pattern")?.parse::<TopicPattern>();
        pattern.map_err(|why| Refusal::new(Code::InvalidTopic, why.to_string()).field("pattern"))
    }

    /// Returns the parameters `dry_run` and `may_drop`.
    pub fn rule_options(&self) -> RuleOptions {
        let mut options = RuleOptions::default();
        options.dry_run = self.get("dry_run") == Some("true");
        options.may_drop = self.get("may_drop") != Some("false");
        options
    }

    /// Returns true if the parameter `allow_partial` is set.
    pub fn allows_partial(&self) -> Result<bool, Refusal> {
        self.0.flag("allow_partial")
    }

    /// Returns the parameter `limit`.
    pub fn limit(&self, default: u32, max: u32) -> Result<u32, Refusal> {
        let limit = self.0.number("limit", 1, max.into())?;
        Ok(limit
            .and_then(|limit| limit.try_into().ok())
            .unwrap_or(default))
    }
}
