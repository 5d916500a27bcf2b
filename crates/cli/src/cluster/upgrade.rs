//! `fanfare cluster upgrade`: the last step of an upgrade, after which older binaries no longer
//! start.

use fanfare_client::Upgraded;
use fanfare_core::level::KNOWN;
use serde_json::json;

use super::storage::upgrade_plan;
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
    let done = match upgraded.raised {
        true => format!("raised to feature level {level}: older releases will no longer start"),
        false => format!("the cluster is at feature level {level}"),
    };
    match (known < KNOWN, level < known) {
        // The caller reports that an older node responded.
        (true, _) => done,
        (false, true) => format!("{done}; this release supports level {known}: run this again"),
        (false, false) => format!("{done}, the highest this release supports"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
        let raised = text_for(2, KNOWN, true);
        assert!(raised.starts_with("raised to feature level 2"), "{raised}");
        assert!(raised.ends_with("run this again"), "{raised}");
        // An older node responded.
        assert_eq!(text_for(3, 3, false), "the cluster is at feature level 3");
    }
}
