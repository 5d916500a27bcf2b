//! `fanfare cluster upgrade`: the last step of an upgrade, after which older binaries no longer
//! start.

use fanfare_client::{NodeOverview, Survey, Upgraded};
use fanfare_core::level::KNOWN;
use fanfare_core::view::NodeState;
use serde_json::json;

use super::storage::{level, upgrade_plan};
use crate::args::Upgrade;
use crate::failure::Failure;
use crate::{ask, connection, output};

pub fn run(args: &Upgrade) -> Result<(), Failure> {
    connection::run_admin(&args.common.connection, async |_, admin| {
        if let Some(plan) = upgrade_plan(&admin.survey().await?) {
            output::note(&plan);
        }
        let act =
            "this raises the feature level: older releases will no longer start in this cluster";
        ask::confirm(act, args.yes).await?;
        let upgraded = admin.upgrade().await?;
        let (level, known, raised) = (upgraded.level, upgraded.known, upgraded.raised);
        let json = json!({ "level": level, "known": known, "raised": raised });
        output::result(args.common.json, json, text(upgraded))?;
        // A response from a node of an older release means that the command was run too early.
        match upgraded.known < KNOWN {
            true => Err(Failure::Unsuccessful(format!(
                "not finished: a node still runs an older release, and this one supports level {KNOWN}. Restart every \
                 node with the new release (`fanfare cluster status` shows their versions), then run this again"
            ))),
            false => Ok(()),
        }
    })
}

fn text(upgraded: Upgraded) -> String {
    let (level, known) = (upgraded.level, upgraded.known);
    let (done, effect) = match upgraded.raised {
        true => ("raised to", ": older releases will no longer start"),
        false => ("the cluster is at", ""),
    };
    let done = format!("{done} feature level {level}");
    match (known < KNOWN, level < known) {
        // The caller reports that an older node responded.
        (true, _) => format!("{done}{effect}"),
        (false, true) => {
            format!("{done}{effect}; this release supports level {known}: run this again")
        }
        (false, false) => format!("{done}, the highest this release supports{effect}"),
    }
}

/// Returns a line for the status, if a node supports a higher level than the cluster has.
pub(super) fn unfinished_text(survey: &Survey) -> Option<String> {
    let level = level(survey)?;
    let counts = |node: &&NodeOverview| match node.is_edge() {
        true => node.alive,
        false => node.state != Some(NodeState::Gone),
    };
    let supported = (survey.overview.nodes.iter().filter(counts)).map(|node| node.level);
    let (lowest, highest) = (supported.clone().min()?, supported.max()?);
    let next_step = match lowest == highest {
        true => "finish the upgrade with `fanfare cluster upgrade`, which rules out a rollback",
        false => "finish the upgrade once every node runs the new release",
    };
    (highest > level)
        .then(|| format!("the cluster is at feature level {level} of {highest}: {next_step}\n"))
}

#[cfg(test)]
mod tests {
    use fanfare_client::NodeStorage;
    use fanfare_core::id::NodeId;

    use super::*;

    #[test]
    fn the_status_names_the_next_step_of_an_upgrade() {
        let text_for = |level, supported: [u32; 2]| {
            let (mut survey, mut storage) = (Survey::default(), NodeStorage::default());
            survey.overview = crate::testing::overview(&[1, 2], &[]);
            for (node, level) in survey.overview.nodes.iter_mut().zip(supported) {
                node.level = level;
            }
            storage.level = level;
            survey.storage.insert(NodeId(1), storage);
            unfinished_text(&survey).unwrap_or_default()
        };
        assert_eq!(text_for(12, [12, 12]), "");
        assert!(text_for(12, [13, 12]).contains("level 12 of 13: finish the upgrade once every"));
        assert!(text_for(11, [13, 12]).contains("level 11 of 13: finish the upgrade once every"));
        assert!(text_for(12, [13, 13]).contains("level 12 of 13: finish the upgrade with"));
        assert_eq!(text_for(13, [13, 13]), "");
    }

    #[test]
    fn the_result_shows_the_level_and_whether_a_higher_one_exists() {
        let text_for = |level, known, raised| {
            text(Upgraded {
                level,
                known,
                raised,
            })
        };
        let highest =
            format!("the cluster is at feature level {KNOWN}, the highest this release supports");
        assert_eq!(text_for(KNOWN, KNOWN, false), highest);
        let last = text_for(KNOWN, KNOWN, true);
        let end = "the highest this release supports: older releases will no longer start";
        assert!(last.ends_with(end), "{last}");
        let raised = text_for(2, KNOWN, true);
        assert!(raised.starts_with("raised to feature level 2"), "{raised}");
        assert!(raised.ends_with("run this again"), "{raised}");
        // An older node responded.
        assert_eq!(text_for(3, 3, false), "the cluster is at feature level 3");
    }
}
