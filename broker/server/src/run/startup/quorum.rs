//! Starts the controller of a node that knows its cluster.

use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;

use broker_config::bootstrap_users::BootstrapUser;
use broker_config::quorum::ConfiguredController;
use broker_config::{BrokerConfig, LiveConfig};
use broker_import::format::FormatOptions;
use broker_quorum::brokers::InterBrokerListener;
use broker_quorum::handshake::UNKNOWN_NODE;
use broker_quorum::peers::QuorumPeers;
use broker_quorum::{QuorumIdentity, brokers};
use broker_security::Authorizer;
use controller::bootstrap::ClusterMembership;
use controller::image::controllers::ControllerEndpoint;
use controller::publisher::MetadataListener;
use controller::raft::node::RaftNodeError;
use controller::raft::store::{RaftStore, StoreError, StoreOrigin};
use controller::{ControllerConfig, ControllerHandle, ControllerNode, NoPeers, Peers, Voter};
use node_common::task::spawn;
use protocol_codec::BrokerId;
use storage::DataDirs;

use super::{Host, StartError};
use crate::quorum_bootstrap::respond_during;
use broker_data_plane::broker::Broker;
use broker_data_plane::net::listener::Listener;

/// A node's knowledge of its quorum before its controller starts.
#[derive(Debug)]
pub(super) struct StartupQuorum {
    pub(super) identity: Arc<QuorumIdentity>,
    pub(super) role: QuorumRole,
    /// `None` if no other node can reach this one.
    pub(super) peers: Option<Arc<QuorumPeers>>,
    /// The node IDs of the voters according to the local metadata or to other nodes.
    pub(super) known_voters: Vec<BrokerId>,
    /// Whether this startup has replaced damaged metadata.
    pub(super) has_repaired_metadata: bool,
}

/// The role in which a node starts.
#[derive(Debug)]
pub(super) enum QuorumRole {
    /// The node creates the cluster with these initial voters.
    Creator(Vec<Voter>),
    /// The node has metadata, or will replicate it from the leader.
    Member,
    /// It has the directory ID of a voter but no metadata, so it may have lost votes and entries.
    EmptyVoter,
    /// The node is broker-only and fetches the metadata from the voters.
    Observer,
}

impl StartupQuorum {
    /// Returns whether this node creates a cluster in which it is the only voter.
    pub(super) fn creates_alone(&self) -> bool {
        matches!(&self.role, QuorumRole::Creator(voters) if voters.len() == 1)
    }

    /// Returns the quorum of a standalone node.
    pub(super) fn standalone(dirs: &DataDirs) -> Self {
        let local = Voter { node_id: dirs.node_id, directory_id: dirs.metadata_directory_id };
        let identity = Arc::new(QuorumIdentity::new(local, None));
        identity.set_cluster_id(dirs.cluster_id.as_str().into());
        Self {
            identity,
            role: QuorumRole::Creator(vec![local]),
            peers: None,
            known_voters: Vec::new(),
            has_repaired_metadata: false,
        }
    }

    /// Runs blocking `work` while responding to handshakes and health checks.
    pub(super) async fn respond_during<T: Send + 'static>(
        &self,
        listeners: &[Listener],
        authorizer: &Arc<dyn Authorizer>,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, StartError> {
        let work = tokio::task::spawn_blocking(work);
        let done = respond_during(listeners, &self.identity, authorizer, work).await;
        done.map_err(|panic| StartError::Failed(format!("the logs cannot be opened: {panic}")))
    }

    pub(super) fn start_controller(
        &mut self,
        host: &dyn Host,
        metadata_dir: &Path,
        config: &Arc<LiveConfig>,
        format: FormatOptions,
        listener: MetadataListener,
    ) -> Result<ControllerHandle, StartError> {
        let peers: Arc<dyn Peers> = match &self.peers {
            Some(peers) => peers.clone(),
            None => Arc::new(NoPeers),
        };
        let initial_voters = match &self.role {
            QuorumRole::Creator(voters) => voters.clone(),
            QuorumRole::Member | QuorumRole::EmptyVoter | QuorumRole::Observer => Vec::new(),
        };
        let settings = config.load();
        let given = settings.controller.metadata_log_max_record_bytes_between_snapshots;
        let users = &settings.controller.bootstrap_users;
        let mut initial_credentials = format.credentials;
        // A configured user takes precedence over a formatted one.
        initial_credentials.retain(|it| {
            !users
                .iter()
                .any(|user| user.name() == &*it.user && user.mechanism().code() == it.mechanism)
        });
        let controller_config = ControllerConfig {
            local: self.identity.local_voter(),
            voters: initial_voters.clone(),
            configured_voters: self.configured_voters(),
            is_dynamic: !settings.controller.quorum_kind.is_static(),
            initial_features: format.features,
            initial_credentials,
            endpoint: endpoint(&settings),
            cluster_id: self.identity.cluster_id().cloned(),
            bootstrap_credentials: users.iter().map(BootstrapUser::credential).collect(),
            session_timeout_ms: settings.controller.broker_session_timeout_ms,
            election_timeout_ms: settings.peers.election_timeout_ms,
            disk_hang_timeout_ms: settings.storage.disk_hang_timeout_ms,
            device: storage::fs::watch::BlockDevice::of(metadata_dir),
            snapshot_bytes: given.unwrap_or(ControllerConfig::SNAPSHOT_BYTES_DEFAULT),
            snapshot_interval_ms: settings.controller.metadata_log_max_snapshot_interval_ms,
        };
        if let QuorumRole::Observer = self.role {
            return Ok(ControllerNode::observe(controller_config, listener, peers)?);
        }
        let mut store = open_store(host, metadata_dir)?;
        self.has_repaired_metadata |= store.repaired_damage().is_some();
        if let QuorumRole::EmptyVoter = self.role {
            store.set_origin(StoreOrigin::Restored).map_err(store_error)?;
        }
        let rules = config.clone();
        let controller = ControllerNode::start(controller_config, store, rules, listener, peers)?;
        if let (Some(cluster_id), false) = (self.identity.cluster_id(), initial_voters.is_empty()) {
            // Other nodes join only a cluster in which some node reports membership.
            let cluster_id = cluster_id.clone();
            let voters = initial_voters;
            self.identity.set_membership(ClusterMembership { cluster_id, voters });
        }
        Ok(controller)
    }

    /// Returns the node IDs of the configured controllers and of the known voters, which the configuration may lack.
    fn configured_voters(&self) -> Vec<BrokerId> {
        let mut listed =
            self.peers.as_ref().map(|peers| peers.configured_ids()).unwrap_or_default();
        listed.extend(&self.known_voters);
        if !matches!(self.role, QuorumRole::Observer) {
            // A controller always counts itself as a desired voter. The leader has the final decision.
            listed.push(self.identity.local_voter().node_id);
        }
        listed.retain(|id| *id != UNKNOWN_NODE);
        listed.sort_unstable();
        listed.dedup();
        listed
    }

    /// Starts reporting lost connections to other controllers and to brokers to the local controller.
    pub(super) fn watch(&self, broker: &Broker) {
        let controller = broker.controller();
        let config = broker.config();
        if let QuorumRole::Observer = self.role {
            return;
        }
        if let Some(peers) = &self.peers {
            peers.watch(controller);
        }
        // Without a controller listener, no other broker can join.
        if !config.listeners.controller.is_empty() {
            let listener = config.listeners.inter_broker.clone();
            let to_brokers = InterBrokerListener {
                protocol: config.listeners.protocol(&listener),
                security: broker.peer_security().brokers.clone(),
                listener,
            };
            spawn(brokers::watch(controller.clone(), to_brokers, config.peers.clone()));
        }
    }

    pub(super) fn peers(&self) -> Option<Arc<QuorumPeers>> {
        self.peers.clone()
    }
}

/// Returns this node's controller endpoint: its entry in the voter list, or else its advertised controller listener.
pub(super) fn endpoint(config: &BrokerConfig) -> Option<ControllerEndpoint> {
    let is_local = |node: &&ConfiguredController| node.node_id == Some(config.node_id);
    if let Some(node) = config.controller.quorum.iter().find(is_local) {
        return Some(ControllerEndpoint {
            host: node.address.host.clone(),
            port: node.address.port,
        });
    }
    let advertised = config.listeners.advertised_controller.as_ref()?;
    Some(ControllerEndpoint { host: advertised.host.as_str().into(), port: advertised.port })
}

fn open_store(host: &dyn Host, metadata_dir: &Path) -> Result<Box<dyn RaftStore>, StartError> {
    host.open_raft_store(metadata_dir).map_err(store_error)
}

pub(super) fn store_error(error: StoreError) -> StartError {
    if matches!(&error, StoreError::Io { source, .. } if source.kind() == ErrorKind::StorageFull) {
        return StartError::MetadataDiskFull(error);
    }
    controller::StartError::Node(RaftNodeError::from(error)).into()
}
