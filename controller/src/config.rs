//! The configuration of a controller node.

use std::sync::Arc;

use protocol_codec::Uuid;

use crate::image::controllers::ControllerEndpoint;
use crate::image::security::ScramCredential;
use crate::image::voters::{Voter, VoterSet};

/// Entries that stay in the log of a quorum after a snapshot, so that a follower that lags a little
/// need not get the whole state.
const ENTRIES_KEPT_FOR_FOLLOWERS: u64 = 1000;

/// What a node needs to know of itself and its quorum.
#[derive(Clone, Debug)]
pub struct ControllerConfig {
    /// `node.id`, and the id of the directory that holds the metadata.
    pub me: Voter,
    /// Who votes first in a new cluster, the same on each of them. A node that has metadata takes it
    /// from there, and one that is not among these waits until the others fill it.
    pub voters: Vec<Voter>,
    /// The node ids of all who shall vote, as the configuration lists them. A node that is listed and
    /// no member asks to become one.
    pub listed: Vec<i32>,
    /// Where the others find this node, for those that do not list it.
    pub endpoint: Option<ControllerEndpoint>,
    /// The id that a new cluster gets, and that an existing one must have.
    pub cluster_id: Option<Arc<str>>,
    /// What users log in with who are made when this node leads, if the cluster has never heard of them.
    pub first_credentials: Vec<ScramCredential>,
    /// `broker.session.timeout.ms`: a broker that is silent for longer is hidden from clients.
    pub session_timeout_ms: i64,
    /// A voter starts an election after one to two times this long without a leader.
    pub election_timeout_ms: i64,
    /// A snapshot is taken when this many bytes of entries came after the last one.
    pub snapshot_bytes: u64,
}

impl ControllerConfig {
    /// [`ControllerConfig::snapshot_bytes`] where nothing says otherwise: replaying this much at the
    /// start takes milliseconds.
    pub const SNAPSHOT_BYTES_DEFAULT: u64 = 1024 * 1024;

    /// Kafka's default.
    pub const SESSION_TIMEOUT_MS_DEFAULT: i64 = 9000;

    /// The default of [`ControllerConfig::election_timeout_ms`].
    pub const ELECTION_TIMEOUT_MS_DEFAULT: i64 = 1000;

    /// A node that is its own quorum.
    pub fn sole_voter(node_id: i32, cluster_id: impl Into<Arc<str>>) -> Self {
        let me = Voter { node_id, directory_id: Uuid::ZERO };
        ControllerConfig {
            me,
            voters: vec![me],
            listed: vec![node_id],
            endpoint: None,
            cluster_id: Some(cluster_id.into()),
            first_credentials: Vec::new(),
            session_timeout_ms: Self::SESSION_TIMEOUT_MS_DEFAULT,
            election_timeout_ms: Self::ELECTION_TIMEOUT_MS_DEFAULT,
            snapshot_bytes: Self::SNAPSHOT_BYTES_DEFAULT,
        }
    }

    /// How many entries stay in the log when a snapshot covers them.
    pub(crate) fn entries_kept(&self, members: &VoterSet) -> u64 {
        if members.members().any(|member| *member != self.me) {
            ENTRIES_KEPT_FOR_FOLLOWERS
        } else {
            0
        }
    }
}
