//! Sets and deletes the rules of patterns, without letting an older node ignore a part of the request.

use fanfare_types::level::{INHERITS, ON_DISK, VALUE_AGES};
use fanfare_types::name::TopicPattern;
use fanfare_types::rule::{Definition, PatternRules, RuleLayer};
use fanfare_types::rule_change::{Dropped, RuleChange, RuleOptions, RuleReport};

use super::{Admin, explain_older_node};
use crate::server_error::{AdminError, ServerError};

impl Admin {
    /// Like [`weigh_rules`](Self::weigh_rules), with the effects besides dropped messages.
    pub async fn preview_rules(&self, change: &RuleChange) -> Result<RuleReport, AdminError> {
        self.call_with_retries(async |client| client.weigh_rules(change.clone()).await)
            .await
            .map_err(explain_older_node)
    }

    /// Like [`weigh_defaults`](Self::weigh_defaults), with the effects besides dropped messages.
    pub async fn preview_defaults(&self, rules: &RuleLayer) -> Result<RuleReport, AdminError> {
        self.call_with_retries(async |client| client.weigh_defaults(rules.clone()).await)
            .await
            .map_err(explain_older_node)
    }

    /// Sets the rules for all topics that match a pattern.
    pub async fn put_rule(&self, of: &TopicPattern, rules: &RuleLayer) -> Result<(), AdminError> {
        self.put_pattern(of, &rules.clone().into()).await
    }

    /// Like [`put_rule`](Self::put_rule), with the settings that only patterns have.
    pub async fn put_pattern(
        &self,
        of: &TopicPattern,
        rules: &PatternRules,
    ) -> Result<(), AdminError> {
        // An older node would ignore `inherit`, `end_after` and `state` in `PutRule`. Without `inherit`,
        // it would also drop the messages that this keeps.
        if rules.level() >= INHERITS {
            let change = self.change_pattern(of, Some(rules), RuleOptions::default());
            return change.await.map(drop);
        }
        self.call_with_retries(async |client| {
            // An older node would ignore the rules that it does not know, and report success. It
            // also lacks the call for the defaults.
            if rules.level() >= ON_DISK {
                client.defaults().await?;
            }
            client.put_rule(of, rules.clone()).await
        })
        .await
        .map_err(explain_older_node)
    }

    /// Fails if [`put_pattern`](Self::put_pattern) would refuse these rules.
    pub async fn check_pattern(
        &self,
        of: &TopicPattern,
        rules: &PatternRules,
    ) -> Result<(), AdminError> {
        self.call_with_retries(async |client| client.check_rule(of, rules).await)
            .await
            .map_err(explain_older_node)?;
        // A node of an older release has ignored the rules that it does not know.
        if rules.level() >= INHERITS {
            self.require_level_of(rules, "not_ready").await?;
        }
        Ok(())
    }

    /// Fails with `code` if the cluster's feature level is too low for a rule of level 11 or later.
    async fn require_level_of(&self, rules: &PatternRules, code: &str) -> Result<(), AdminError> {
        let level = match self.feature_level().await {
            Err(AdminError::Refused(why)) if why.problem.code.as_str() == "unsupported" => {
                INHERITS - 1
            }
            level => level?,
        };
        let needs = rules.level();
        if needs <= level {
            return Ok(());
        }
        let rule = Definition::set_in(rules).find(|(rule, _)| rule.level == needs);
        let what = rule.map_or("this combination".into(), |(rule, _)| {
            format!("`{}`", rule.name)
        });
        let why = format!(
            "{what} needs feature level {needs}: once every node runs a release that has it, run \
             `fanfare cluster upgrade`"
        );
        Err(AdminError::Refused(ServerError::local(code, why).into()))
    }

    /// Deletes the rules of a pattern.
    pub async fn delete_rule(&self, of: &TopicPattern) -> Result<(), AdminError> {
        self.call_with_retries(async |client| client.delete_rule(of).await)
            .await
    }

    /// Sets the rules of a pattern, or deletes them if `rules` is `None`, and returns the stored
    /// messages that this drops. With an older node it fails with `unsupported`, and changes nothing.
    pub async fn change_pattern(
        &self,
        of: &TopicPattern,
        rules: Option<&PatternRules>,
        options: RuleOptions,
    ) -> Result<Dropped, AdminError> {
        // A node of an older release would ignore `value_age`, and report success.
        if let Some(rules) = rules.filter(|rules| rules.level() >= VALUE_AGES) {
            self.require_level_of(rules, "invalid_argument").await?;
        }
        self.call_with_retries(async |client| client.change_rule(of, rules, options).await)
            .await
            .map_err(explain_older_node)
    }
}
