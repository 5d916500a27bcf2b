//! Checks the cluster name that operators configure.
//!
//! Members are identified by ids. The name stops a node from joining the wrong cluster through a
//! wrong address, and stops data from being served under another name.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;

use fanfare_consensus::IdentityError;
use fanfare_core::id::{ClusterId, Generation, NodeId};
use fanfare_host::{Disk, read_file, replace_file};
use fanfare_rpc::members::{Envelope, NodeInfo, Stage};
use futures_util::future::join_all;

use crate::StartError;
use crate::requests::SeedResponse;
use crate::shared::Shared;

/// The file in the data directory that holds the cluster name.
const FILE: &str = "cluster";
/// The maximum number of bytes that are read from the file.
const MAX_BYTES: u64 = 256;

fn read(disk: &dyn Disk, path: &Path) -> io::Result<Option<String>> {
    let bytes = match read_file(disk, path, MAX_BYTES) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        read => read?,
    };
    let name = String::from_utf8_lossy(&bytes).trim().to_owned();
    Ok(Some(name).filter(|name| !name.is_empty()))
}

/// Fails if the data belongs to a cluster with another name. An unreadable file is ignored.
pub(crate) fn check(disk: &dyn Disk, dir: &Path, name: &str) -> Result<(), StartError> {
    match read(disk, &dir.join(FILE)) {
        Ok(Some(found)) if found != name => Err(StartError::OtherName {
            dir: dir.to_owned(),
            found,
            name: name.to_owned(),
        }),
        Ok(_) | Err(_) => Ok(()),
    }
}

impl Shared {
    /// Fails if the data belongs to a cluster with another name. If it has no name yet, stores the
    /// configured one.
    pub(crate) async fn keep_name(&self) -> Result<(), StartError> {
        let name = self.config.cluster.clone();
        if name.is_empty() {
            return Ok(());
        }
        let own = name.clone();
        let found = self.disk(move |disk, dir| {
            let path = dir.join(FILE);
            let named = read(disk, &path).and_then(|found| match found {
                Some(found) => Ok(found),
                None => {
                    replace_file(disk, dir, &path, format!("{own}\n").as_bytes())?;
                    Ok(own)
                }
            });
            named.map_err(IdentityError::at(&path))
        });
        let found = found.await?;
        if found != name {
            let dir = self.deps.dir.clone();
            return Err(StartError::OtherName { dir, found, name });
        }
        Ok(())
    }

    /// Returns true if the node reports a different cluster name.
    pub(crate) fn is_foreign(&self, info: &NodeInfo) -> bool {
        let (own, theirs) = (&self.config.cluster, &info.cluster_name);
        !own.is_empty() && !theirs.is_empty() && own != theirs
    }

    /// Fails if a seed belongs to a cluster with another name. One member with a matching name is
    /// enough, because members may have been configured with different names.
    pub(crate) async fn check_seeds(&self, responses: &[SeedResponse]) -> Result<(), StartError> {
        let other = |seed: &str, found: &str| StartError::OtherCluster {
            seed: seed.to_owned(),
            found: found.to_owned(),
            name: self.config.cluster.clone(),
        };
        let mut clusters: BTreeMap<ClusterId, Vec<(&str, NodeId, &NodeInfo)>> = BTreeMap::new();
        for SeedResponse { seed, info } in responses {
            let Ok(info) = info else { continue };
            match info.stage {
                Stage::Member { cluster, node, .. } => {
                    let members = clusters.entry(cluster).or_default();
                    members.push((seed, node, info));
                }
                Stage::Empty if self.is_foreign(info) => {
                    return Err(other(seed, &info.cluster_name));
                }
                Stage::Empty => {}
            }
        }
        for (cluster, members) in clusters {
            let names = members.iter().map(|(_, _, info)| info.cluster_name.clone());
            let mut names: BTreeSet<String> = names.filter(|name| !name.is_empty()).collect();
            let Some((seed, node, _)) = members.first() else {
                continue;
            };
            if names.is_empty() {
                names = self.names_known_to(seed, *node, cluster).await;
            }
            if !self.config.cluster.is_empty()
                && !names.contains(&self.config.cluster)
                && let Some(found) = names.first()
            {
                return Err(other(seed, found));
            }
        }
        Ok(())
    }

    /// Collects the cluster names of a seed's fellow members, because older releases do not report
    /// their own.
    async fn names_known_to(
        &self,
        seed: &str,
        node: NodeId,
        cluster: ClusterId,
    ) -> BTreeSet<String> {
        let envelope = Envelope {
            cluster,
            to: node,
            from: NodeId(0),
            generation: Generation(0),
        };
        let Ok(view) = self.await_response(self.dial(seed).view(envelope)).await else {
            return BTreeSet::new();
        };
        let infos = view
            .member_nodes()
            .map(|row| self.identify(&row.addresses.peer));
        let infos = join_all(infos).await.into_iter().flatten();
        let of_it = |info: &NodeInfo| matches!(info.stage, Stage::Member { cluster: id, .. } if id == cluster);
        let names = infos.filter(of_it).map(|info| info.cluster_name);
        names.filter(|name| !name.is_empty()).collect()
    }

    /// Logs that a node's address leads to another cluster. It does not repeat until the node has
    /// been reached again.
    pub(crate) async fn note_misrouted(&self, node: NodeId, address: &str) {
        if !self.misrouted.lock().insert(node) {
            return;
        }
        let theirs = self.identify(address).await.map(|info| info.cluster_name);
        tracing::error!(
            %node, address, own = self.config.cluster, theirs = theirs.unwrap_or_default(),
            "the address of this node leads to another cluster"
        );
    }
}
