//! `fanfare cluster shards`, `drain`, `remove`, `replace` and `transfer`: requests a change to the
//! cluster and shows its progress until it is done.

use std::io::IsTerminal as _;
use std::time::Duration;

use fanfare_client::{AdminError, Advice, ClusterChange, Overview, ShardOverview};
use fanfare_core::code::Code;
use fanfare_core::id::{NodeId, ShardId};
use serde_json::json;

use super::show::{shards_json, shards_text};
use super::zones::removal_warning;
use crate::args::{Drain, Remove, Replace, Shards, Transfer, Wait};
use crate::failure::{Failure, is_refusal};
use crate::node::{current_nodes, name_of};
use crate::{ask, connection, output};

/// Interval between polls of the cluster state.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How long `replace` waits for a shard to regain its majority before it fails.
const QUORUM_TIMEOUT: Duration = Duration::from_secs(60);
/// How long to wait for a leadership transfer before requesting it again.
const TRANSFER_RETRY_INTERVAL: Duration = Duration::from_secs(3);

pub fn shards(args: &Shards) -> Result<(), Failure> {
    connection::run_admin(&args.common.connection, async |_, admin| {
        let overview = admin.joined().await?;
        let node = args.node.as_ref().map(|name| find(&overview, name));
        let node = node.transpose()?;
        let wanted = |row: &ShardOverview| node.is_none_or(|node| has_replica(row, node));
        let json = shards_json(&overview, wanted);
        output::result(args.common.json, json, shards_text(&overview, wanted))
    })
}

pub fn drain(args: &Drain) -> Result<(), Failure> {
    let name = &args.node;
    let request = ClusterChange::Drain { node: name.clone() };
    apply_and_wait(&args.wait, &request, None, |view, node| {
        let left = count_led_or_leaderless(view, node);
        let done = left == 0;
        let text = match done {
            true => format!(
                "{name} leads no shards and takes no new clients, its remaining clients are \
                 moving: it can be stopped"
            ),
            false => format!("{name} leads {left} shards"),
        };
        Progress { left, done, text }
    })
}

pub fn remove(args: &Remove) -> Result<(), Failure> {
    let (name, node) = (&args.node, args.node.clone());
    let (request, consequence) = if args.stay {
        (ClusterChange::Stay { node }, None)
    } else if args.fewer_replicas {
        let consequence =
            "this permanently removes it now, and leaves its shards with one replica fewer";
        (ClusterChange::RemoveNow { node }, Some(consequence))
    } else {
        let consequence = "this permanently removes it after its replicas have moved";
        (ClusterChange::Remove { node }, Some(consequence))
    };
    let confirmation = consequence
        .filter(|_| !args.yes)
        .map(|consequence| (name.as_str(), consequence));
    apply_and_wait(
        &args.wait,
        &request,
        confirmation,
        |view, node| match args.stay {
            true => Progress {
                left: 0,
                done: true,
                text: format!("{name} stays; restart it to serve clients again"),
            },
            false => leaving(view, node, name),
        },
    )
}

pub fn replace(args: &Replace) -> Result<(), Failure> {
    let Replace {
        old,
        new,
        yes,
        wait,
    } = args;
    let request = ClusterChange::Replace {
        old: old.clone(),
        new: new.clone(),
    };
    let consequence = "this permanently removes it after the new node has taken over";
    let confirmation = (!yes).then_some((old.as_str(), consequence));
    apply_and_wait(wait, &request, confirmation, |view, node| {
        let mut progress = leaving(view, node, old);
        let non_voting = non_voting_replicas(view, new);
        if progress.done && non_voting > 0 {
            progress.done = false;
            progress.text = format!("{new} cannot vote yet in {non_voting} shards");
        } else if progress.done {
            progress.text = format!("{old} is removed for good, {new} has taken over");
        }
        progress
    })
}

pub fn transfer(args: &Transfer) -> Result<(), Failure> {
    let Transfer { shard, node, wait } = args;
    connection::run_admin(&wait.connection, async |machine, admin| {
        let began = machine.clock.now();
        let mut requested_at: Option<Duration> = None;
        loop {
            let now = machine.clock.now();
            if requested_at.is_none_or(|at| now.saturating_sub(at) >= TRANSFER_RETRY_INTERVAL) {
                match admin.transfer(ShardId(*shard), node).await {
                    // A node learns of a new leader from heartbeats, so it may name the last one.
                    Err(AdminError::Refused(server_error))
                        if server_error.advice() == Advice::Reroute
                            && now.saturating_sub(began) < TRANSFER_RETRY_INTERVAL =>
                    {
                        machine.clock.sleep(POLL_INTERVAL).await;
                        continue;
                    }
                    // The leader has changed, so the next attempt goes to the new one.
                    Err(AdminError::Refused(server_error))
                        if requested_at.is_some() && server_error.advice() == Advice::Reroute => {}
                    other => other?,
                }
                requested_at = Some(now);
            }
            let view = admin.overview().await?;
            let row = usize::try_from(*shard).ok();
            let leader = row.and_then(|at| view.shards.get(at)?.leader);
            if wait.no_wait || leader == Some(find(&view, node)?) {
                return output::line(&match wait.json {
                    true => json!({ "shard": shard, "leader": leader.map(|id| id.0) }).to_string(),
                    false if wait.no_wait => format!("asked {node} to lead shard {shard}"),
                    false => format!("{node} leads shard {shard}"),
                });
            }
            if machine.clock.now().saturating_sub(began) >= wait.timeout {
                let leader_name =
                    leader.map_or_else(|| "nobody".to_owned(), |id| name_of(&view, id));
                let why = "check that it is running and up to date with `fanfare cluster status`";
                return Err(Failure::Unsuccessful(format!(
                    "shard {shard} is still led by {leader_name}. {node} did not take over: {why}"
                )));
            }
            machine.clock.sleep(POLL_INTERVAL / 5).await;
        }
    })
}

/// Describes how many shards a node leads and replicates, for a confirmation prompt.
fn describe_node(view: &Overview, name: &str) -> Result<String, Failure> {
    let node = find(view, name)?;
    let rows = view.shards.iter();
    let leads = rows.filter(|row| row.leader == Some(node)).count();
    let held = count_replicas(view, node);
    Ok(format!(
        "{name} leads {leads} shards and has replicas of {held}"
    ))
}

/// The progress of a cluster change.
struct Progress {
    left: usize,
    done: bool,
    /// The current state, or the result once the change is done.
    text: String,
}

/// Requests a change and shows its progress. For an irreversible change, `confirmation` holds the
/// node's name and the consequence that the user must confirm.
fn apply_and_wait(
    wait: &Wait,
    change: &ClusterChange,
    confirmation: Option<(&str, &str)>,
    progress: impl Fn(&Overview, NodeId) -> Progress,
) -> Result<(), Failure> {
    connection::run_admin(&wait.connection, async |machine, admin| {
        // A survey that fails must not prevent the removal.
        if let ClusterChange::Remove { node } | ClusterChange::RemoveNow { node } = change
            && let Ok(survey) = admin.survey().await
            && let Ok(leaver) = find(&survey.overview, node)
            && let Some(warning) = removal_warning(&survey, leaver)
        {
            output::note(&warning);
        }
        if let Some((node, consequence)) = confirmation.filter(|_| ask::is_interactive(false)) {
            let text = format!(
                "{}: {consequence}",
                describe_node(&admin.overview().await?, node)?
            );
            ask::confirm(&text, false).await?;
        }
        let began = machine.clock.now();
        let mut wait_announced = false;
        let accepted = loop {
            let accepted = admin.change(change).await;
            // After a repair, a shard has no majority for a short time.
            if let (ClusterChange::Replace { .. }, Err(error)) = (change, &accepted)
                && is_refusal(error, Code::NoQuorum)
                && machine.clock.now().saturating_sub(began) < QUORUM_TIMEOUT.min(wait.timeout)
            {
                if !std::mem::replace(&mut wait_announced, true) {
                    output::note(&format!(
                        "waiting up to {:?}: {error}",
                        QUORUM_TIMEOUT.min(wait.timeout)
                    ));
                }
                machine.clock.sleep(POLL_INTERVAL).await;
                continue;
            }
            break accepted?;
        };
        let Some(accepted) = accepted else {
            return Ok(());
        };
        let mut last = String::new();
        loop {
            match admin.overview().await {
                // The responding node may be behind the one that committed the change.
                Ok(view) if view.version >= accepted.version => {
                    let current = progress(&view, accepted.node);
                    if current.done || wait.no_wait {
                        return print_progress(wait, accepted.node, &current);
                    }
                    if current.text != last {
                        print_progress(wait, accepted.node, &current)?;
                        last.clone_from(&current.text);
                    }
                }
                Ok(_) => {}
                // The change continues without this command. The queried node may be the one that
                // is stopping.
                Err(AdminError::Unreachable(why) | AdminError::NoAnswer(why)) => {
                    let text = format!(
                        "no response ({why}). If that was the node that is leaving, give the \
                         address of another one with --grpc"
                    );
                    if text != last {
                        output::note(&text);
                        last = text;
                    }
                }
                Err(error @ AdminError::Refused(_)) => return Err(error.into()),
            }
            if machine.clock.now().saturating_sub(began) >= wait.timeout {
                let text = format!(
                    "timed out, but the change continues in the background: {last}\nCheck with \
                     `fanfare cluster status`, or run this again to keep waiting"
                );
                return Err(Failure::Unsuccessful(text));
            }
            machine.clock.sleep(POLL_INTERVAL).await;
        }
    })
}

fn print_progress(wait: &Wait, node: NodeId, progress: &Progress) -> Result<(), Failure> {
    let Progress { left, done, text } = progress;
    if wait.json {
        let line = json!({ "node": node.0, "done": done, "left": left, "text": text });
        return output::line(&line.to_string());
    }
    if *done {
        return output::line(text);
    }
    if wait.no_wait {
        return output::line(&format!("started: {text}"));
    }
    if std::io::stderr().is_terminal() {
        output::note(text);
    }
    Ok(())
}

fn leaving(view: &Overview, node: NodeId, name: &str) -> Progress {
    let left = count_replicas(view, node);
    let moving = view.shards.iter().filter(|row| !row.leaving.is_empty());
    // Only a leader can drop a replica, so the other shards list a removed node until their repair.
    let is_stuck = |row: &&ShardOverview| row.leader.is_none() && has_replica(row, node);
    let done = left == view.shards.iter().filter(is_stuck).count()
        && current_nodes(view).all(|row| row.id != node);
    let text = match moving.count() {
        _ if done && left > 0 => format!(
            "{name} is removed for good; {left} of its shards have no leader: see `fanfare cluster repair all`"
        ),
        _ if done => format!("{name} is removed for good"),
        0 if left > 0 => format!(
            "{name} has replicas of {left} shards; 0 are moving. If that lasts, \
             `fanfare cluster status` says why"
        ),
        moving => format!("{name} has replicas of {left} shards; {moving} are moving"),
    };
    Progress { left, done, text }
}

fn count_replicas(view: &Overview, node: NodeId) -> usize {
    let rows = view.shards.iter();
    rows.filter(|row| has_replica(row, node)).count()
}

/// Counts the shards in which the node (given by name or ID) has a replica that cannot vote yet.
fn non_voting_replicas(view: &Overview, name: &str) -> usize {
    let Ok(node) = find(view, name) else {
        return 0;
    };
    let has_non_voter = |row: &&ShardOverview| {
        let mut replicas = row.replicas.iter();
        replicas.any(|replica| replica.node == node && replica.votes == Some(false))
    };
    view.shards.iter().filter(has_non_voter).count()
}

fn has_replica(row: &ShardOverview, node: NodeId) -> bool {
    let mut replicas = row.replicas.iter().chain(&row.leaving);
    replicas.any(|replica| replica.node == node)
}

/// Counts the shards that the node leads, or could come to lead because they have no leader.
fn count_led_or_leaderless(view: &Overview, node: NodeId) -> usize {
    let leads = |row: &&ShardOverview| row.leader == Some(node) || row.leader.is_none();
    let rows = view.shards.iter().filter(|row| has_replica(row, node));
    rows.filter(leads).count()
}

/// Looks up a node by name or ID.
pub(super) fn find(view: &Overview, name: &str) -> Result<NodeId, Failure> {
    let named = current_nodes(view).find(|node| node.name == name);
    let id = name.parse().ok().map(NodeId);
    let node = named.or_else(|| current_nodes(view).find(|node| Some(node.id) == id));
    node.map(|node| node.id).ok_or_else(|| {
        let names: Vec<&str> = current_nodes(view).map(|node| node.name.as_str()).collect();
        Failure::Usage(format!(
            "no node is named {name}: the nodes are {}",
            names.join(", ")
        ))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{overview, shard};

    #[test]
    fn a_drain_waits_for_led_and_leaderless_shards() {
        let count = |shards: &[_]| count_led_or_leaderless(&overview(&[], shards), NodeId(1));
        assert_eq!(count(&[shard(Some(1), &[1, 2], &[])]), 1);
        assert_eq!(count(&[shard(None, &[1, 2], &[])]), 1, "it may lead again");
        let others = [shard(Some(2), &[1, 2], &[]), shard(None, &[2, 3], &[])];
        assert_eq!(count(&others), 0);
    }

    #[test]
    fn replicas_that_cannot_vote_are_counted() {
        let shards = [shard(Some(2), &[2, 5], &[]), shard(Some(2), &[2, 3], &[])];
        let mut view = overview(&[5], &shards);
        assert_eq!(
            non_voting_replicas(&view, "n5"),
            0,
            "older nodes do not report `votes`"
        );
        view.shards[0].replicas[1].votes = Some(false);
        assert_eq!(non_voting_replicas(&view, "n5"), 1);
    }

    #[test]
    fn a_node_is_gone_when_it_has_no_replica_and_the_view_marks_it_removed() {
        let mut view = overview(&[], &[shard(Some(2), &[2, 3], &[1])]);
        assert!(!leaving(&view, NodeId(1), "n1").done);
        view.shards[0].leaving.clear();
        let now = leaving(&view, NodeId(1), "n1");
        assert!(now.done, "{}", now.text);
    }
}
