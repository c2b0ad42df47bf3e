//! Determines whether a starting node resumes, joins or creates a cluster, from its metadata, its format options and
//! its configuration, in that order.

use std::sync::Arc;
use std::time::Duration;

use broker_client::PeerSecurity;
use broker_config::BrokerConfig;
use broker_config::quorum::{ConfiguredController, QuorumKind};
use broker_import::format::{FormatOptions, InitialQuorum};
use broker_quorum::QuorumIdentity;
use broker_quorum::discovery::{Discovery, has_several_hosts};
use broker_quorum::handshake::UNKNOWN_NODE;
use broker_quorum::peers::QuorumPeers;
use broker_security::Authorizer;
use controller::bootstrap::{self, BootstrapAction, BootstrapNode, ClusterMembership};
use controller::raft::node::RaftNodeError;
use controller::raft::store::StoreOrigin;
use controller::{MetadataImage, Voter};
use node_common::address::Address;
use protocol_codec::BrokerId;
use storage::LockedDirs;

use super::quorum::{QuorumRole, StartupQuorum, endpoint, store_error};
use super::{Host, StartError};
use crate::quorum_bootstrap::respond_during;
use broker_data_plane::net::listener::Listener;

/// The inputs of the search for a node's cluster.
pub(super) struct ClusterSearch<'a> {
    pub(super) config: &'a BrokerConfig,
    pub(super) format: &'a FormatOptions,
    pub(super) listeners: &'a [Listener],
    pub(super) to_peers: &'a PeerSecurity,
    pub(super) authorizer: &'a Arc<dyn Authorizer>,
}

/// The contents of a controller's Raft store.
#[derive(Default)]
struct StoredMetadata {
    /// `None` if there is no store, or if it is corrupt.
    image: Option<MetadataImage>,
    is_restored: bool,
    is_repaired: bool,
    is_corrupt: bool,
}

impl ClusterSearch<'_> {
    /// Waits until the node knows its cluster. Returns `None` on a controller that no other node can reach.
    pub(super) async fn run(
        &self,
        locked: &LockedDirs,
        host: &dyn Host,
    ) -> Result<Option<StartupQuorum>, StartError> {
        let config = self.config;
        let is_controller = self.config.roles.is_controller();
        if is_controller && config.listeners.controller.is_empty() {
            if !locked.has_metadata() && self.initial_voters() != Some(vec![config.node_id]) {
                return Err(StartError::NoControllerListener);
            }
            return Ok(None);
        }
        let local = Voter {
            node_id: config.node_id,
            directory_id: locked.metadata_directory_id(&*host.fs())?,
        };
        let identity = QuorumIdentity::new(local, locked.cluster_id().map(Into::into));
        let stored = if is_controller && locked.has_metadata() {
            self.read_metadata(host)?
        } else {
            StoredMetadata::default()
        };
        // Like a partition, corrupt metadata shows other nodes that a cluster has existed.
        let identity = Arc::new(identity.with_logs(locked.has_logs() || stored.is_corrupt));
        let known = stored.image.and_then(|image| {
            identity.apply_image(&image);
            bootstrap::membership(&image, local)
        });
        let initial = self.format.controllers().iter();
        let initial = initial.filter_map(|(node, _)| Some((node.node_id?, node.address.clone())));
        let own = endpoint(config).map(|at| (local.node_id, Address::new(at.host, at.port)));
        identity.merge_addresses(local, initial.chain(own));
        // The first handshake must already describe this node correctly.
        if let Some(cluster) = &known {
            identity.set_cluster_id(cluster.cluster_id.clone());
            identity.set_membership(cluster.clone());
        } else {
            identity
                .set_initial_voters(self.initial_voters().unwrap_or_else(|| vec![UNKNOWN_NODE]));
        }
        let search = async {
            match &known {
                Some(cluster) => Ok(self.resume(&identity, cluster, stored.is_restored).await),
                None => self.bootstrap(&identity, locked, stored.is_corrupt).await,
            }
        };
        let mut quorum = respond_during(self.listeners, &identity, self.authorizer, search).await?;
        if stored.is_corrupt {
            tracing::warn!(
                "Repairing the metadata from the other controllers. The corrupt files are set aside"
            );
            host.set_raft_store_aside(&config.controller.metadata_log_dir).map_err(store_error)?;
        }
        quorum.has_repaired_metadata = stored.is_corrupt || stored.is_repaired;
        Ok(Some(quorum))
    }

    /// Reads the Raft store. Corruption is an error only if no other controller could have a copy.
    fn read_metadata(&self, host: &dyn Host) -> Result<StoredMetadata, StartError> {
        let config = self.config;
        let read = || -> Result<_, RaftNodeError> {
            let store = host.open_raft_store(&config.controller.metadata_log_dir)?;
            Ok(StoredMetadata {
                image: Some(bootstrap::stored_image(&*store)?),
                is_restored: store.origin() == StoreOrigin::Restored,
                is_repaired: store.repaired_damage().is_some(),
                is_corrupt: false,
            })
        };
        let has_peers =
            config.controller.quorum.iter().any(|it| it.node_id != Some(config.node_id));
        match read() {
            Err(error) if error.is_corruption() && has_peers => {
                tracing::error!("This node cannot read its metadata: {}", error.with_remedy());
                Ok(StoredMetadata { is_corrupt: true, ..StoredMetadata::default() })
            }
            Err(RaftNodeError::Store(error)) => Err(store_error(error)),
            read => Ok(read.map_err(controller::StartError::Node)?),
        }
    }

    async fn resume(
        &self,
        identity: &Arc<QuorumIdentity>,
        cluster: &ClusterMembership,
        is_restored: bool,
    ) -> StartupQuorum {
        let peers = self.connect(identity, &self.config.controller.quorum);
        let mut known_voters = node_ids(cluster);
        if is_restored && known_voters.len() == 1 {
            // The backup may be older than the addition of the other voters.
            let discovery = Discovery { identity, peers: &peers, listen_for: self.timeout() };
            known_voters.extend(discovery.reported_voters().await);
        }
        StartupQuorum {
            identity: identity.clone(),
            role: QuorumRole::Member,
            peers: Some(peers),
            known_voters,
            has_repaired_metadata: false,
        }
    }

    async fn bootstrap(
        &self,
        identity: &Arc<QuorumIdentity>,
        locked: &LockedDirs,
        is_corrupt: bool,
    ) -> Result<StartupQuorum, StartError> {
        let config = self.config;
        let local = identity.local_voter();
        self.verify_sole_voter(identity).await?;
        let mut listed = config.controller.quorum.clone();
        for (initial, _) in self.format.controllers() {
            listed.retain(|node| node.address != initial.address);
            listed.push(initial.clone());
        }
        let peers = self.connect(identity, &listed);
        let random = storage::random_id::random_uuid().map_err(StartError::Random)?;
        let node = BootstrapNode {
            local,
            initial_voters: self.initial_voters().unwrap_or_default(),
            cluster_id: locked.cluster_id().map(Into::into),
            new_cluster_id: random.to_string().into(),
            has_logs: locked.has_logs(),
            is_corrupt,
            is_formatted: locked.is_metadata_dir_formatted(),
        };
        let expects_unlisted =
            config.controller.quorum_kind == QuorumKind::Dynamic || !config.roles.is_broker();
        let listen_for = if expects_unlisted { self.timeout() } else { Duration::ZERO };
        let discovery = Discovery { identity, peers: &peers, listen_for };
        let uses_config = self.initial_voters().is_none();
        let mut role = QuorumRole::Member;
        let mut known_voters = Vec::new();
        match discovery.find_cluster(node, uses_config).await {
            BootstrapAction::Create(cluster) => {
                if let [only] = &listed[..]
                    && uses_config
                    && has_several_hosts(&only.address).await
                {
                    return Err(StartError::AmbiguousBootstrapServer(only.address.clone()));
                }
                tracing::info!(cluster_id = %cluster.cluster_id, "This node creates a new cluster");
                identity.set_cluster_id(cluster.cluster_id.clone());
                if cluster.voters == [local] {
                    // A standalone node with a lower ID would otherwise expect this node to wait for it.
                    identity.set_membership(cluster.clone());
                }
                role = QuorumRole::Creator(cluster.voters);
            }
            BootstrapAction::Join(cluster) => {
                tracing::info!(cluster_id = %cluster.cluster_id, "This node joins the cluster");
                identity.set_cluster_id(cluster.cluster_id.clone());
                known_voters = node_ids(&cluster);
                if !config.roles.is_controller() {
                    role = QuorumRole::Observer;
                } else if cluster.voters.contains(&local) && locked.is_metadata_dir_formatted() {
                    role = QuorumRole::EmptyVoter;
                }
            }
            BootstrapAction::Wait { .. } | BootstrapAction::WaitForCreator { .. } => {}
        }
        Ok(StartupQuorum {
            identity: identity.clone(),
            role,
            peers: Some(peers),
            known_voters,
            has_repaired_metadata: false,
        })
    }

    /// Fails if another node runs at this node's address in `controller.quorum.voters`, as with a copied config file.
    async fn verify_sole_voter(&self, identity: &Arc<QuorumIdentity>) -> Result<(), StartError> {
        let QuorumKind::Static { unverified: Some(address) } = &self.config.controller.quorum_kind
        else {
            return Ok(());
        };
        let peers = self
            .connect(identity, &[ConfiguredController { node_id: None, address: address.clone() }]);
        let discovery = Discovery { identity, peers: &peers, listen_for: self.timeout() };
        match discovery.identify().await {
            Some(found) if found != identity.local_voter() => {
                Err(StartError::OtherNodeIsVoter(address.clone()))
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Returns the node IDs of a new cluster's voters, or `None` if they are those of the configured controllers.
    fn initial_voters(&self) -> Option<Vec<BrokerId>> {
        match &self.format.quorum {
            InitialQuorum::Configured if !self.config.controller.quorum.is_empty() => None,
            InitialQuorum::Configured | InitialQuorum::Standalone => {
                Some(vec![self.config.node_id])
            }
            InitialQuorum::Controllers(all) => {
                Some(all.iter().filter_map(|(node, _)| node.node_id).collect())
            }
            InitialQuorum::Join => Some(Vec::new()),
        }
    }

    fn connect(
        &self,
        identity: &Arc<QuorumIdentity>,
        listed: &[ConfiguredController],
    ) -> Arc<QuorumPeers> {
        let security = self.to_peers.controllers.clone();
        Arc::new(QuorumPeers::connect(identity, listed, &self.config.peers, security))
    }

    /// Returns `controller.quorum.election.timeout.ms`, within which a running cluster contacts each of its voters.
    fn timeout(&self) -> Duration {
        Duration::from_millis(self.config.peers.election_timeout_ms.unsigned_abs())
    }
}

fn node_ids(cluster: &ClusterMembership) -> Vec<BrokerId> {
    cluster.voters.iter().map(|voter| voter.node_id).collect()
}
