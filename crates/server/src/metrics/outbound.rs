//! The metrics and remarks of webhooks and push, for the shards that this node leads.

use std::collections::BTreeMap;

use fanfare_broker::Broker;
use fanfare_core::hook::{Hook, Hooks};
use fanfare_core::outbound::call::{BlockedTopic, HookLoss, HookStatus, OutboundStatus};
use fanfare_host::Gauge;
use parking_lot::Mutex;

use super::{Row, Series, Value, metric_rows, series};
use crate::config::Config;
use crate::remarks::Remarks;

/// A shorter failure, such as a deployment of the application, needs no operator.
const MINUTE_MS: u64 = 60_000;

/// Updated periodically, and read at each scrape.
#[derive(Debug, Default)]
pub(crate) struct OutboundGauges {
    push_bytes: Gauge,
    /// A hook has no status on a node that leads no shard.
    hooks: Mutex<Vec<(String, Option<HookStatus>)>>,
}

impl OutboundGauges {
    /// Reports the memory of the devices, and the reasons why some are refused or get nothing.
    pub(crate) fn update_devices(&self, broker: &Broker, config: &Config, remarks: &Remarks) {
        self.push_bytes.set(broker.push_bytes());
        let mut problems = BTreeMap::new();
        if broker.is_push_full() {
            let remark = "new push devices are refused, because the devices on this node fill `push.bytes`: \
                          raise it, or remove old devices with `fanfare push remove --before TIME`";
            problems.insert("full".to_owned(), remark.to_owned());
        }
        if !config.insecure_open && broker.has_anonymous_devices() {
            let remark = "some push devices were registered without a token, and get no notifications until \
                          they register with one: `fanfare push remove ''` removes them";
            problems.insert("anonymous".to_owned(), remark.to_owned());
        }
        for remark in remarks.replace_all("push devices ", problems) {
            tracing::warn!("{remark}");
        }
    }

    pub(crate) fn update(&self, hooks: &Hooks, status: &OutboundStatus, remarks: &Remarks) {
        let (mut rows, mut failures) = (Vec::new(), BTreeMap::new());
        for (id, hook) in &hooks.rows {
            let status = status.hook(*id);
            rows.push((hook.name.clone(), status.cloned()));
            if let Some(remark) = status.and_then(|status| hook_remark(hook, status)) {
                failures.insert(format!("hook {}", hook.name), remark);
            }
            if let Some(loss) = status.and_then(|status| status.loss.as_ref()) {
                failures.insert(format!("hook {} lost", hook.name), loss_remark(hook, loss));
            }
        }
        for failure in &status.providers {
            let (name, minutes) = (failure.provider.as_str(), failure.failing_ms / MINUTE_MS);
            if minutes > 0 {
                let error = &failure.last_error;
                let remark = format!(
                    "the push provider {name} has been failing for {minutes} min. Last error: {error}"
                );
                failures.insert(format!("push {name}"), remark);
            }
        }
        if status.silent > 0 {
            let remark = "restored push devices get no notifications until they register again, because their \
                          users may have logged out: run `fanfare audit replay`, or see `fanfare push status`";
            failures.insert("restored devices".to_owned(), remark.to_owned());
        }
        *self.hooks.lock() = rows;
        for remark in remarks.replace_all("delivery to ", failures) {
            tracing::warn!("{remark}");
        }
    }

    pub(super) fn rows(&self, broker: &fanfare_broker::Metrics) -> Vec<Row> {
        let hooks = self.hooks.lock();
        let by_hook = |value: fn(&HookStatus) -> u64| -> Vec<Series> {
            let values = hooks
                .iter()
                .map(|(name, status)| (name, status.as_ref().map_or(0, value)));
            values
                .map(|(name, value)| series([("hook", name)], value))
                .collect()
        };
        let errors = hooks.iter().filter_map(|(name, status)| {
            let error = status.as_ref()?.last_error.as_ref()?;
            Some(series([("hook", name), ("error", error)], 1))
        });
        let requests = broker.hook_requests().into_iter();
        let requests = requests
            .map(|(name, result, count)| series([("hook", &name), ("result", result)], count));
        let pushes = broker
            .pushes()
            .into_iter()
            .map(|(provider, result, count)| {
                series(
                    [("provider", provider.as_str()), ("result", result.as_str())],
                    count,
                )
            });
        metric_rows! {
            by_hook(|status| status.lag) => Gauges "hook_lag",
                "Messages without a 2xx from this hook, in the shards that this node leads";
            by_hook(|status| status.oldest_ms / 1_000) => Gauges "hook_oldest_seconds", "Age of the oldest of these messages";
            errors.collect() => Gauges "hook_last_error", "1 while this hook fails on this node, with the error as a label";
            requests.collect() => Counters "hook_requests", "Requests that this node sent to this hook";
            pushes.collect() => Counters "push", "Notifications that this node sent to a device, skipped or retried";
            self.push_bytes.get() => Gauge "push_bytes", "Memory that the devices of this node's replicas use";
        }
    }
}

/// Returns the remark on a hook that has not kept up for a minute, whether or not it has errors.
fn hook_remark(hook: &Hook, status: &HookStatus) -> Option<String> {
    let (name, lag, waited) = (&hook.name, status.lag, status.oldest_ms / MINUTE_MS);
    let failing = status.failing_ms.unwrap_or_default() / MINUTE_MS;
    let (state, advice) = if hook.paused && waited > 0 {
        let state = format!("is paused until `fanfare hook resume {name}`");
        (
            state,
            "Its messages wait only as long as their topics retain them",
        )
    } else if failing > 0 {
        let state = format!("has been failing for {failing} min, with a lag of {lag} on this node");
        (
            state,
            "Fix the endpoint. If it rejects only one message, accept that with a 2xx, or remove it with `fanfare message delete TOPIC POSITION`",
        )
    } else if waited > 0 {
        let state = format!(
            "is behind: a message has waited for {waited} min, and the lag is {lag} on this node"
        );
        (
            state,
            "If the lag does not fall, make the endpoint faster, or raise `--batch` or `--parallel` with `fanfare hook set`",
        )
    } else {
        return None;
    };
    let mut sentences = vec![format!("the hook {name} {state}")];
    if let Some(blocked) = BlockedTopic::describe(&status.blocked, status.blocked_topics) {
        sentences.push(format!("It is blocked at {blocked}"));
    }
    sentences.extend(
        status
            .last_error
            .iter()
            .map(|error| format!("Last error: {error}")),
    );
    sentences.push(advice.to_owned());
    Some(sentences.join(". "))
}

fn loss_remark(hook: &Hook, HookLoss { missed, topic }: &HookLoss) -> String {
    let (cause, advice) = match topic {
        Some(topic) => (
            format!("that were trimmed before they were sent, most recently in {topic}"),
            "Raise `retain_count`, `retain_bytes` or `retain_age` with `fanfare topic set`, or the hook's `--batch`",
        ),
        None => (
            "because too many topics had a backlog".to_owned(),
            "Make the endpoint faster, or raise the hook's `--parallel`",
        ),
    };
    format!(
        "the hook {} has missed {missed} messages on this node {cause}. Reload that state in the \
         application. {advice}. This remark ends an hour after the last loss",
        hook.name
    )
}

#[cfg(test)]
mod tests;
