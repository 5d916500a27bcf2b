//! `fanfare snapshot`: runs the subcommand.

mod adopt;
mod claim;
mod create;
mod list;
mod prune;
mod repository;
mod restore;
mod s3;
mod verify;

use crate::args::SnapshotCommand;
use crate::failure::Failure;
pub use claim::claim_after_resume;

pub fn run(command: &SnapshotCommand) -> Result<(), Failure> {
    match command {
        SnapshotCommand::Create(args) => create::run(args),
        SnapshotCommand::List(args) => list::run(args),
        SnapshotCommand::Verify(args) => verify::run(args),
        SnapshotCommand::Prune(args) => prune::run(args),
        SnapshotCommand::Restore(args) => restore::run(args),
        SnapshotCommand::Claim(args) => claim::run(args),
        SnapshotCommand::Adopt(args) => adopt::run(args),
    }
}
