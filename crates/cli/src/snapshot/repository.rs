//! Opens the repository that a command names, and turns its reports and errors into messages.

use std::cell::RefCell;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use fanfare_client::Machine;
use fanfare_host::{RealDisk, system};
use fanfare_snapshot::{Directory, Done, Error, Observer, Repository, Store};

use super::s3;
use crate::args::{RepositoryArgs, Trust};
use crate::failure::{Failure, or_usage_error};
use crate::progress::Progress;
use crate::{connection, output};

/// What a command opens a repository for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
    /// Like `Work`, but the directory need not exist.
    Create,
    /// A long or unattended job, which outlasts an outage of the store.
    Work,
    /// A few requests, for which somebody waits.
    Inspect,
}

/// The repository of a command. It is also the [`Observer`] of the command's work.
pub struct Opened {
    pub repository: Repository,
    /// The argument, for messages.
    pub name: String,
    progress: RefCell<Progress>,
    describe: fn(Done) -> String,
}

/// Returns what follows `s3://`, or `None` for a directory. Any other URL is a mistake, and must not
/// become the name of a directory.
fn s3_location(location: &str) -> Result<Option<&str>, Failure> {
    let Some((scheme, rest)) = location.split_once(":/") else {
        return Ok(None);
    };
    // On Windows, `C:/backups` is a path.
    if scheme.contains('/') || Path::new(location).is_absolute() {
        return Ok(None);
    }
    let rest = rest.strip_prefix('/');
    let rest = rest.filter(|_| scheme.eq_ignore_ascii_case("s3"));
    let why = "REPO must be a directory or s3://BUCKET/PREFIX. The address of an S3 server belongs \
               in AWS_ENDPOINT_URL";
    rest.map(Some).ok_or_else(|| Failure::Usage(why.to_owned()))
}

/// Checks the directory of a repository, and returns its absolute path.
fn directory(args: &RepositoryArgs, purpose: Purpose) -> Result<PathBuf, String> {
    match fs::metadata(&args.location) {
        Ok(found) if found.is_dir() => {}
        Ok(_) => {
            let why = "it is not a directory. To restore a file of `fanfare export`, use \
                       `fanfare import FILE`";
            return Err(why.to_owned());
        }
        Err(_) if purpose == Purpose::Create => {}
        Err(error) => return Err(error.to_string()),
    }
    if args.location.join("manifest.json").is_file() {
        let why =
            "it is one snapshot. Pass its repository, the directory that contains `snapshots`";
        return Err(why.to_owned());
    }
    // A snapshot has messages and secrets, so its files are for their owner only.
    system::set_umask(0o077);
    let root = std::path::absolute(&args.location).map_err(|error| error.to_string())?;
    Ok(root.components().collect())
}

impl Opened {
    /// Opens a repository, without a request. `describe` formats the progress.
    pub fn open(
        args: &RepositoryArgs,
        purpose: Purpose,
        describe: fn(Done) -> String,
    ) -> Result<Self, Failure> {
        let (machine, name) = (Machine::real(), args.location.display().to_string());
        let unusable = |why: String| Failure::Unsuccessful(format!("{name}: {why}"));
        let (store, location): (Box<dyn Store>, String) = match s3_location(&name)? {
            Some(rest) => {
                // The error does not repeat the URL, which may have a password.
                let location = or_usage_error("REPO", s3::Location::parse(rest))?;
                let (url, is_patient) = (location.url(), purpose != Purpose::Inspect);
                let bucket = s3::Bucket::open(location, args.instance_role, is_patient, &machine);
                (Box::new(bucket.map_err(unusable)?), url)
            }
            None => {
                let root = directory(args, purpose).map_err(unusable)?;
                let (path, rng) = (root.display().to_string(), Arc::clone(&machine.chance));
                (
                    Box::new(Directory::new(Arc::new(RealDisk), rng, root)),
                    path,
                )
            }
        };
        Ok(Self {
            progress: RefCell::new(Progress::start(&machine.clock)),
            repository: Repository::new(store, machine.clock, machine.chance).at(location),
            name,
            describe,
        })
    }

    /// Converts an error. Trouble with the repository is a negative result, and names it.
    pub fn failure(&self, error: Error) -> Failure {
        if let Error::Cluster(error) = error {
            return error.into();
        }
        if matches!(error, Error::Unavailable { .. } | Error::Partial { .. }) {
            return Failure::Unsuccessful(error.to_string());
        }
        let mut text = format!("{}: {error}", self.name);
        if error.is_full() {
            text.push_str(
                "\nFree some space, for example with `fanfare snapshot prune`. The earlier snapshots \
                 are intact",
            );
        }
        Failure::Unsuccessful(text)
    }

    /// Runs an operation that takes a lock, until SIGTERM interrupts it as Ctrl-C would.
    pub async fn until_terminated<T>(
        &self,
        operation: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, Failure> {
        let terminated = system::terminated()?;
        tokio::select! { biased;
            () = terminated => Err(Failure::Interrupted),
            done = operation => done.map_err(|error| self.failure(error)),
        }
    }

    /// Removes the lock of an interrupted command, so that others need not wait for its expiry.
    pub fn close_if_interrupted(&self, done: Result<(), Failure>) -> Result<(), Failure> {
        if matches!(done, Err(Failure::Interrupted)) {
            connection::run(&Trust::default(), async |_| {
                self.repository.close(self).await;
                Ok(())
            })?;
        }
        done
    }
}

impl Observer for Opened {
    fn progress(&self, done: Done) {
        self.progress.borrow_mut().update(|| (self.describe)(done));
    }

    fn note(&self, text: &str) {
        output::note(text);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mistyped_url_is_not_taken_for_a_directory() {
        for directory in [
            "backups",
            "/var/backups",
            "./s3://odd",
            "s3",
            "2026-01-01T10:00",
        ] {
            assert_eq!(s3_location(directory).unwrap(), None, "{directory}");
        }
        assert_eq!(s3_location("S3://b/p").unwrap(), Some("b/p"));
        for url in ["s3:/b/p", "gs://b/p", "https://s3.example/b", "file:///b"] {
            assert!(s3_location(url).is_err(), "{url}");
        }
    }
}
