//! Chooses the snapshot that is meant if the operator names none.

use crate::error::Error;
use crate::manifest::Manifest;
use crate::observer::Observer;
use crate::repository::Repository;

/// Why a snapshot is passed over, the mildest reason first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Flaw {
    /// A new owner has no snapshot of its own yet, and older releases write without asking.
    NotOfOwner,
    InFuture,
    Partial,
}

impl Flaw {
    fn describe(self) -> &'static str {
        match self {
            Self::NotOfOwner => "is not of the cluster that owns the repository",
            Self::InFuture => "is dated in the future, unless the clock of this machine is wrong",
            Self::Partial => "is partial",
        }
    }
}

/// Returns the owner's newest complete snapshot, or else the next best, and names the later ones. A
/// later manifest that is damaged is an error, so that an older snapshot is never restored unnoticed.
pub async fn newest(repository: &Repository, observer: &dyn Observer) -> Result<Manifest, Error> {
    let (owner, now_ms) = (repository.owner().await?, repository.clock.wall_ms());
    let mut seen = Vec::new();
    for id in repository.ids().await?.into_iter().rev() {
        let manifest = match repository.manifest(id).await {
            Ok(Some(manifest)) => manifest,
            Ok(None) => continue,
            Err(Error::BadFile { .. })
                if seen.iter().any(|(_, flaw)| *flaw == Some(Flaw::NotOfOwner)) =>
            {
                continue;
            }
            Err(error) => return Err(error),
        };
        let flaw = if manifest.is_partial() {
            Some(Flaw::Partial)
        } else if id.is_in_future(now_ms) {
            Some(Flaw::InFuture)
        } else if let Some(owner) = &owner {
            let cluster = repository.cluster_of(&manifest).await?;
            // A snapshot whose view is damaged must not displace a later one.
            let is_own = cluster.map_or(seen.is_empty(), |cluster| cluster.is(owner));
            (!is_own).then_some(Flaw::NotOfOwner)
        } else {
            None
        };
        seen.push((id, flaw));
        if flaw.is_none() {
            break;
        }
    }
    let &(best, flaw) = seen
        .iter()
        .min_by_key(|(_, flaw)| *flaw)
        .ok_or(Error::NoSnapshot)?;
    if flaw == Some(Flaw::Partial) {
        return Err(Error::OnlyPartial);
    }
    for (id, flaw) in seen.into_iter().take_while(|(id, _)| *id != best) {
        let why = flaw.map_or("", Flaw::describe);
        observer.note(&format!(
            "warning: skipping snapshot {id}, which {why}. --id selects it"
        ));
    }
    repository
        .manifest(best)
        .await?
        .ok_or(Error::UnknownSnapshot(best))
}

#[cfg(test)]
mod tests;
