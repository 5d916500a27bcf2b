//! Takes the steps of a plan: in the order of the log for each subject or topic, and otherwise at once.

mod authors;
mod credentials;
mod devices;
mod topics;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::str::FromStr;

use fanfare_client::{Admin, AdminError, Code, TopicName};
use fanfare_server::audit::Withdrawal;
use futures_util::{StreamExt as _, stream};

use super::plan::{Plan, Step, Target};
use super::report::{Changes, Report};
use crate::connection::RetryingAdmin;
use crate::failure::Failure;
use crate::output;
use crate::progress::Progress;

/// Each step waits for a commit, and a day can have millions.
const CONCURRENT_STEPS: usize = 16;

/// A step with its changes, or with the reason why it has failed.
type Taken<'a> = (&'a Step<'a>, Result<Changes, String>);

struct Replay<'a> {
    client: &'a RetryingAdmin,
    target: &'a Target,
    plan: &'a Plan<'a>,
    is_dry_run: bool,
    /// The topics whose old messages a dry run would have removed by now.
    cleared: RefCell<BTreeSet<TopicName>>,
}

/// Access ends first. Searches follow the deletions, which leave them less to read, and keys come
/// last, because the command itself may be using one of them.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Stage {
    Access,
    Tenants,
    Topics,
    Authors,
    Keys,
}

/// Returns a withdrawal's stage, and the name under which its order matters.
fn queue_of(withdrawal: &Withdrawal) -> (Stage, &str) {
    match withdrawal {
        Withdrawal::Tokens { subject, .. } | Withdrawal::Lift { subject, .. } => {
            (Stage::Access, subject)
        }
        Withdrawal::Logout { device, .. } => (Stage::Access, device),
        Withdrawal::Devices(_) | Withdrawal::Hook { .. } => (Stage::Access, ""),
        Withdrawal::Tenant { .. } | Withdrawal::Forgotten { .. } => (Stage::Tenants, ""),
        Withdrawal::Topic { topic, .. }
        | Withdrawal::Trim { topic, .. }
        | Withdrawal::Messages { topic, .. } => (Stage::Topics, topic),
        Withdrawal::Author { pattern, .. } => (Stage::Authors, pattern),
        Withdrawal::Key { .. } => (Stage::Keys, ""),
    }
}

pub async fn run(
    client: &RetryingAdmin,
    target: &Target,
    plan: &Plan<'_>,
    report: &mut Report,
) -> Result<(), Failure> {
    let replay = &Replay {
        client,
        target,
        plan,
        is_dry_run: report.is_dry_run,
        cleared: RefCell::default(),
    };
    let mut stages = BTreeMap::<Stage, BTreeMap<&str, Vec<&Step<'_>>>>::new();
    for step in &plan.steps {
        let (stage, name) = queue_of(&step.withdrawal);
        stages
            .entry(stage)
            .or_default()
            .entry(name)
            .or_default()
            .push(step);
    }
    let mut progress = Progress::start(&client.clock);
    for (stage, queues) in stages {
        let take = |(name, steps)| Box::pin(replay.take_queue(stage, name, steps));
        let width = if stage == Stage::Authors {
            1
        } else {
            CONCURRENT_STEPS
        };
        let mut results = stream::iter(queues).map(take).buffered(width);
        while let Some(taken) = results.next().await {
            let note = |_: &Failure| {
                output::note("the replay is incomplete: fix the error and run it again")
            };
            for (step, result) in taken.inspect_err(note)? {
                report.add(step, result)?;
            }
            progress.update(|| format!("{} of {} withdrawals", report.steps(), plan.steps.len()));
        }
    }
    Ok(())
}

/// Tells the failure of one step from one that all further steps would have too.
fn unless_fatal<T>(result: Result<T, Failure>) -> Result<Result<T, String>, Failure> {
    let fatal = [Code::Unauthenticated, Code::Forbidden, Code::NotReady].map(Code::as_str);
    let failure = match result {
        Ok(value) => return Ok(Ok(value)),
        Err(failure) => failure,
    };
    match &failure {
        Failure::Refused { code, .. } if fatal.contains(&code.as_str()) => Err(failure),
        Failure::Unreachable(_) | Failure::Interrupted => Err(failure),
        Failure::Refused { .. } | Failure::Unsuccessful(_) | Failure::Usage(_) => {
            Ok(Err(failure.text()))
        }
    }
}

fn parse<T: FromStr<Err: Display>>(text: &str) -> Result<T, Failure> {
    text.parse()
        .map_err(|why| Failure::Unsuccessful(format!("`{text}`: {why}")))
}

impl Replay<'_> {
    /// Every call that changes the cluster passes through this.
    async fn change<T>(
        &self,
        call: impl AsyncFn(&Admin) -> Result<T, AdminError>,
    ) -> Result<(), AdminError> {
        if self.is_dry_run {
            return Ok(());
        }
        Box::pin(self.client.call(call)).await.map(drop)
    }

    async fn take_queue<'s>(
        &self,
        stage: Stage,
        name: &str,
        steps: Vec<&'s Step<'s>>,
    ) -> Result<Vec<Taken<'s>>, Failure> {
        let mut erased = Ok(BTreeMap::new());
        if stage == Stage::Authors {
            erased = unless_fatal(Box::pin(self.erase_authors(name, &steps)).await)?;
        }
        let mut results = Vec::new();
        for step in steps {
            let result = match &mut erased {
                Ok(erased) => unless_fatal(Box::pin(self.take(step, erased)).await)?,
                Err(why) => Err(why.clone()),
            };
            results.push((step, result));
        }
        Ok(results)
    }

    /// `erased` has the number of messages that the queue's search has deleted for each author.
    async fn take(
        &self,
        step: &Step<'_>,
        erased: &mut BTreeMap<String, u64>,
    ) -> Result<Changes, Failure> {
        let at_ms = step.at_ms;
        match &step.withdrawal {
            Withdrawal::Tokens {
                subject,
                revoked_ms,
                ends_ms,
                other_ms,
                push_topics,
            } => {
                let past = fanfare_client::PastRevocation {
                    subject: subject.clone(),
                    revoked_ms: *revoked_ms,
                    ends_ms: *ends_ms,
                    other_ms: *other_ms,
                };
                let mut changes = self.revoke(&past).await?;
                if let Some(topics) = push_topics {
                    changes.extend(self.revoke_devices(subject, topics, at_ms).await?);
                }
                Ok(changes)
            }
            Withdrawal::Lift {
                subject,
                revoked_ms,
            } => self.lift(subject, *revoked_ms).await,
            Withdrawal::Key { name, made_ms } => {
                self.revoke_key(name, made_ms.unwrap_or(at_ms)).await
            }
            Withdrawal::Hook { name, made_ms } => {
                self.delete_hook(name, made_ms.unwrap_or(at_ms)).await
            }
            Withdrawal::Logout {
                device,
                subject,
                kept,
            } => self.log_out(device, subject, kept, at_ms).await,
            Withdrawal::Devices(removal) => self.remove_devices(removal, at_ms).await,
            Withdrawal::Tenant { tenant } => self.erase_tenant(&parse(tenant)?, at_ms).await,
            Withdrawal::Forgotten { pattern } => self
                .delete_forgotten(&parse(pattern)?, at_ms)
                .await
                .map(|()| Changes::new()),
            Withdrawal::Topic { topic, head } => {
                let head = head.as_deref().map(parse).transpose()?;
                let mut changes = self.delete_topic(&parse(topic)?, head, step).await?;
                changes.extend(self.unfollow(topic, at_ms).await?);
                Ok(changes)
            }
            Withdrawal::Trim { topic, through } => {
                self.trim(&parse(topic)?, parse(through)?, at_ms).await
            }
            Withdrawal::Messages {
                topic,
                epoch,
                offsets,
                announce,
            } => {
                self.delete_messages(&parse(topic)?, *epoch, offsets, *announce, at_ms)
                    .await
            }
            Withdrawal::Author { author, .. } => {
                Ok(counted(erased.remove(author).unwrap_or(0), "message"))
            }
        }
    }
}

fn counted(number: u64, noun: &str) -> Changes {
    Vec::from_iter((number > 0).then(|| crate::ask::count(number, noun)))
}
