//! Prints what a replay has done and what it has not, and decides its exit code.

use fanfare_server::admin_json;
use fanfare_server::audit::Withdrawal;
use serde_json::json;

use super::line::Event;
use super::plan::{Plan, Step};
use crate::ask::count;
use crate::failure::Failure;
use crate::output;

/// What a step has changed, or would change. It is empty if the withdrawal is in effect.
pub type Changes = Vec<String>;

#[derive(Default)]
pub struct Report {
    pub is_dry_run: bool,
    is_json: bool,
    repeated: u64,
    in_effect: u64,
    failed: u64,
    has_erased: bool,
}

impl Report {
    pub fn new(is_dry_run: bool, is_json: bool) -> Self {
        Self {
            is_dry_run,
            is_json,
            ..Self::default()
        }
    }

    /// Returns the number of steps so far.
    pub fn steps(&self) -> u64 {
        self.repeated + self.in_effect + self.failed
    }

    fn verb(&self) -> &'static str {
        if self.is_dry_run {
            "would repeat"
        } else {
            "repeated"
        }
    }

    pub fn add(&mut self, step: &Step<'_>, result: Result<Changes, String>) -> Result<(), Failure> {
        self.has_erased |= matches!(
            step.withdrawal,
            Withdrawal::Author { .. } | Withdrawal::Tenant { .. }
        );
        match result {
            Ok(changes) if changes.is_empty() => {
                self.in_effect += 1;
                Ok(())
            }
            Ok(changes) => {
                self.repeated += 1;
                self.print(
                    self.verb(),
                    Some(step.event),
                    step.place,
                    &changes.join(", "),
                )
            }
            Err(why) => {
                self.failed += 1;
                self.print("NOT repeated", Some(step.event), step.place, &why)
            }
        }
    }

    fn print(
        &self,
        result: &str,
        event: Option<&Event>,
        place: &str,
        detail: &str,
    ) -> Result<(), Failure> {
        let name = result.to_lowercase().replace(' ', "_");
        let mut json = json!({ "result": name, "line": place, "detail": detail });
        let mut text = format!("{result}: {place}: ");
        if let Some(Event {
            time, act, what, ..
        }) = event
        {
            json["time"] = admin_json::time(time.ms()).into();
            (json["action"], json["what"]) = (json!(act), json!(what));
            text += &format!("{act} {what}: ");
        }
        output::result(self.is_json, json, text + detail)
    }

    /// Returns why silent devices must stay so, if there is a reason.
    pub fn obstacle_to_release<'a>(&self, plan: &'a Plan<'_>) -> Option<&'a str> {
        let is_incomplete = self.failed > 0 || !plan.omissions.is_empty();
        plan.doubt
            .as_deref()
            .or(is_incomplete.then_some("the replay is incomplete"))
    }

    /// `silent` is the number of registrations that were silent before the replay.
    pub fn finish(&self, plan: &Plan<'_>, silent: u64) -> Result<(), Failure> {
        for (event, place) in &plan.settings {
            self.print("check by hand", Some(event), place, &event.touched)?;
        }
        for omission in &plan.omissions {
            self.print(
                "NOT repeated",
                omission.event,
                omission.place,
                &omission.why,
            )?;
        }
        plan.notes.iter().for_each(|note| output::note(note));
        let missed = self.failed + plan.omissions.len() as u64;
        let obstacle = self.obstacle_to_release(plan).filter(|_| silent > 0);
        let is_released = silent > 0 && obstacle.is_none();
        let json = json!({
            "dry_run": self.is_dry_run, "repeated": self.repeated, "in_effect": self.in_effect,
            "not_repeated": missed, "by_hand": plan.settings.len(), "devices_released": is_released,
        });
        let all = count(self.steps(), "withdrawal");
        let mut text = format!(
            "{} {} of {all}; {} already in effect",
            self.verb(),
            self.repeated,
            self.in_effect
        );
        if is_released {
            text += if self.is_dry_run {
                "; would release the push devices"
            } else {
                "; released the push devices"
            };
        }
        output::result(self.is_json, json, text)?;
        if let Some(why) = obstacle {
            output::note(&format!("restored push devices stay silent, because {why}"));
        }
        if self.has_erased && self.repeated > 0 && !self.is_dry_run {
            output::note("`fanfare cluster scrub` removes the erased messages from the disks now");
        }
        if missed == 0 {
            return Ok(());
        }
        Err(Failure::Unsuccessful(format!(
            "the replay is incomplete: see the {} marked NOT repeated",
            count(missed, "line")
        )))
    }
}
