//! Keeps the nodes of different clusters apart, even if the clusters have the same name.
//!
//! Every Raft request carries the sender's [`Credentials`], which the receiver checks first. The
//! cluster's identity is also pinned in a file outside the metadata directory, so that a node that
//! lost its metadata cannot take its partition logs into another cluster.

use crate::image::Image;
use crate::quorum::types;
use bytes::Bytes;
use ottla_proto::v1::ErrorReason;
use ottla_proto::{ApiError, ClusterIdentity, DirectoryId, NodeId};
use serde::{Deserialize, Serialize};
use std::sync::{Arc, OnceLock};
use tokio::sync::watch;

/// How a node describes itself to one peer.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Credentials {
    node_id: NodeId,
    directory: DirectoryId,
    identity: Option<ClusterIdentity>,
    /// Whether its image has the identity, and therefore every member that joined before it.
    image_has_identity: bool,
    /// Whether its image lists its own directory.
    pub(crate) established: bool,
    /// The peer's directory according to its image.
    peer_directory: Option<DirectoryId>,
}

impl Credentials {
    /// Whether `peer`, which has no identity, is foreign. A member also lacks the identity until it
    /// has applied the upgrade, but then its directory is on record.
    fn disowns(&self, peer: &Self) -> bool {
        self.image_has_identity
            && self.peer_directory.map_or(peer.established, |known| known != peer.directory)
    }
}

pub(crate) struct NodeIdentity {
    pub(crate) node_id: NodeId,
    pub(crate) directory: DirectoryId,
    pub(crate) pinned: OnceLock<ClusterIdentity>,
    pub(crate) images: watch::Receiver<Arc<Image>>,
}

impl NodeIdentity {
    pub(crate) fn cluster(&self) -> Option<ClusterIdentity> {
        self.pinned.get().copied().or_else(|| self.images.borrow().identity)
    }

    fn credentials(&self, peer: NodeId) -> Credentials {
        let image = Arc::clone(&self.images.borrow());
        let directory_of = |node| {
            let registered = || image.brokers.get(&node).map(|broker| broker.directory);
            image.voter_directories.get(&node).copied().or_else(registered)
        };
        Credentials {
            node_id: self.node_id,
            directory: self.directory,
            identity: self.cluster(),
            image_has_identity: image.identity.is_some(),
            established: directory_of(self.node_id) == Some(self.directory),
            peer_directory: directory_of(peer),
        }
    }

    /// The `sender` field of a request to `peer`.
    pub(crate) fn sender(&self, peer: u64) -> Bytes {
        types::encode(&self.credentials(NodeId(peer))).expect("ids and flags encode").into()
    }

    /// Checks the `sender` field of a request. A blank node may introduce itself to any cluster.
    pub(crate) fn check(&self, sender: &[u8], is_introduction: bool) -> Result<(), ApiError> {
        let foreign = |what| Err(ApiError::new(ErrorReason::WrongCluster, what));
        if sender.is_empty() {
            return match self.cluster() {
                Some(own) if !is_introduction => foreign(format!(
                    "this cluster has the identity {own}, and the sender's release has none"
                )),
                _ => Ok(()),
            };
        }
        let peer: Credentials =
            types::decode(sender).map_err(|e| ApiError::invalid(e.to_string()))?;
        if self.images.borrow().retired_directories.contains_key(&peer.directory) {
            let what =
                format!("data directory {} of node {} is retired", peer.directory, peer.node_id);
            return Err(ApiError::new(ErrorReason::NodeRemoved, what));
        }
        let own = self.credentials(peer.node_id);
        let is_foreign = match (own.identity, peer.identity) {
            (Some(own), Some(theirs)) => own != theirs,
            (Some(_), None) => (peer.established || !is_introduction) && own.disowns(&peer),
            (None, Some(_)) => own.established && peer.disowns(&own),
            (None, None) => false,
        };
        if !is_foreign {
            return Ok(());
        }
        let [peer, own] = [peer, own].map(|it| match it.identity {
            Some(identity) => format!("node {} has the cluster identity {identity}", it.node_id),
            None => format!("node {} is from a cluster without an identity", it.node_id),
        });
        foreign(format!("{peer}, but {own}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use uuid::Uuid;

    /// A node whose image lists the given directories for nodes 1, 2 and so on.
    fn node(id: u64, directory: u128, identity: Option<u128>, members: &[u128]) -> NodeIdentity {
        let members = members.iter().map(|id| DirectoryId(Uuid::from_u128(*id)));
        let image = Image {
            identity: identity.map(|id| ClusterIdentity(Uuid::from_u128(id))),
            voter_directories: (1..).map(NodeId).zip(members).collect(),
            ..Image::default()
        };
        NodeIdentity {
            node_id: NodeId(id),
            directory: DirectoryId(Uuid::from_u128(directory)),
            pinned: OnceLock::new(),
            images: watch::channel(Arc::new(image)).1,
        }
    }

    #[test]
    fn foreign_nodes_are_rejected_and_members_that_missed_the_upgrade_are_not() {
        let member = node(1, 11, Some(7), &[11, 12]);
        // Whether each is accepted in Raft, is accepted in an introduction, and accepts the member.
        let cases = [
            ("a member", node(2, 12, Some(7), &[11, 12]), [true; 3]),
            ("before the upgrade", node(2, 12, None, &[11, 12]), [true; 3]),
            ("another identity", node(2, 12, Some(8), &[11, 12]), [false; 3]),
            ("an older cluster", node(3, 23, None, &[21, 22, 23]), [false; 3]),
            ("a blank disk", node(2, 22, None, &[]), [false, true, true]),
        ];
        for (case, peer, expected) in cases {
            let found = [
                member.check(&peer.sender(1), false),
                member.check(&peer.sender(1), true),
                peer.check(&member.sender(peer.node_id.0), false),
            ];
            assert_eq!(found.map(|result| result.is_ok()), expected, "{case}");
        }
    }
}
