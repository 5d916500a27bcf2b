//! `fanfare snapshot adopt`: marks a cold copy of a data directory, so that its cluster is held.

use fanfare_host::RealDisk;
use fanfare_server::{AdoptCopyError, adopt_copy};
use serde_json::json;

use crate::args::AdoptArgs;
use crate::failure::Failure;
use crate::output;

pub fn run(args: &AdoptArgs) -> Result<(), Failure> {
    let copy = adopt_copy(&RealDisk, &args.data).map_err(failure)?;
    let (dir, marker) = (args.data.display().to_string(), copy.marker.display());
    let json = json!({
        "dir": dir,
        "cluster": copy.cluster.to_string(),
        "node": copy.name,
        "others": copy.others,
    });
    let text = format!("adopted {dir} as a cold copy of {}", copy.name);
    output::result(args.json, json, text)?;
    let start = if copy.others.is_empty() {
        "start the node".to_owned()
    } else {
        let others = copy.others.join(", ");
        format!("adopt the copies of {others} too, start the nodes")
    };
    output::note(&format!(
        "Next, {start}, and run `fanfare cluster resume`.\n\
         If this is not a copy, delete {marker} before the node starts: it would hold its whole cluster."
    ));
    Ok(())
}

fn failure(error: AdoptCopyError) -> Failure {
    match error {
        AdoptCopyError::NoData { .. } | AdoptCopyError::InUse { .. } => {
            Failure::Usage(error.to_string())
        }
        AdoptCopyError::NoHint { .. }
        | AdoptCopyError::LevelBelow { .. }
        | AdoptCopyError::Identity(_)
        | AdoptCopyError::Hint(_)
        | AdoptCopyError::Disk { .. } => anyhow::Error::new(error).into(),
    }
}
