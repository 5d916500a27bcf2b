//! `fanfare verify`: checks the recorded observations of a run against the contract.

use fanfare_checker::verify_dir;

use crate::args::Verify;
use crate::failure::Failure;
use crate::output;

pub fn run(args: &Verify) -> Result<(), Failure> {
    let report = verify_dir(&args.dir).map_err(anyhow::Error::from);
    let report = report.map_err(|error| Failure::Usage(format!("{error:#}")))?;
    if args.json {
        let text = serde_json::to_string(&report);
        output::line(&text.map_err(|error| Failure::Usage(error.to_string()))?)?;
    } else {
        output::text(&report.to_string())?;
    }
    let broken: u64 = report.verdicts.values().sum();
    if broken > 0 {
        let text = format!("{broken} broken guarantees in {}", args.dir.display());
        return Err(Failure::Unsuccessful(text));
    }
    let seen = report.presence;
    if seen.visits > 0 && seen.lists + seen.answers == 0 {
        let dir = args.dir.display();
        let text =
            format!("clients joined in {dir}, but none received a list or queried the members");
        return Err(Failure::Unsuccessful(text));
    }
    Ok(())
}
