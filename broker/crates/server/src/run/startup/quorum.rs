//! Joins or bootstraps the metadata quorum at startup, and starts the controller.

use std::path::Path;
use std::sync::Arc;

use broker_client::ToPeers;
use broker_config::first_users::FirstUser;
use broker_config::quorum::ListedNode;
use broker_config::{BrokerConfig, LiveConfig};
use broker_security::Authorizer;
use controller::formation::{self, Formation, Membership, Newcomer};
use controller::image::controllers::ControllerEndpoint;
use controller::publisher::Listener as MetadataListener;
use controller::raft::node::NodeError;
use controller::raft::sled_store::SledStore;
use controller::raft::store::{RaftStore as _, StoreError};
use controller::{ControllerConfig, ControllerHandle, ControllerNode, NoPeers, Peers, Voter};
use storage::fs::{Fs, RealFs};
use storage::{DataDirs, LockedDirs};

use super::StartError;
use crate::broker::Broker;
use crate::import::{self, Source};
use crate::net::listener::Listener;
use crate::quorum::brokers::ToBrokers;
use crate::quorum::forming::{answer_during, find_cluster};
use crate::quorum::greeting::UNKNOWN_NODE;
use crate::quorum::peers::QuorumPeers;
use crate::quorum::{Identity, brokers};

/// A node's knowledge of its quorum before its controller starts.
#[derive(Debug)]
pub(super) struct Quorum {
    pub(super) identity: Arc<Identity>,
    part: Part,
    /// `None` if this node is the only node of the quorum.
    peers: Option<Arc<QuorumPeers>>,
}

/// The role in which a node starts.
#[derive(Debug)]
enum Part {
    /// The node creates the cluster with these initial voters.
    Founder(Vec<Voter>),
    /// The node has metadata, or will replicate it from the leader.
    Member,
    /// It has the directory ID of a voter but no metadata, so it may have lost votes and entries.
    EmptyVoter,
    /// The node is broker-only and fetches the metadata from these voters.
    Observer { voters: Vec<Voter> },
}

impl Quorum {
    /// Waits until the node knows its cluster. Returns `None` on a standalone node.
    pub(super) async fn find(
        config: &BrokerConfig,
        locked: &LockedDirs,
        listeners: &[Listener],
        to_peers: &ToPeers,
        authorizer: &Arc<dyn Authorizer>,
        fs: &dyn Fs,
    ) -> Result<Option<Self>, StartError> {
        let listed = &config.controller.quorum;
        if listed.is_empty() {
            return Ok(None);
        }
        let directory_id = locked.metadata_directory_id(fs)?;
        let me = Voter { node_id: config.node_id, directory_id };
        let expected: Option<Arc<str>> = locked.cluster_id().map(Into::into);
        let identity = Arc::new(Identity::new(me, expected.clone()).with_logs(locked.has_logs()));
        let is_controller = config.roles.is_controller();
        let known = if is_controller && locked.has_metadata() {
            membership(&config.controller.metadata_log_dir, me)?
        } else {
            None
        };
        let is_new = known.is_none();
        if let Some(known) = known {
            identity.belong_to(known.cluster_id.clone());
            identity.set_membership(known);
        }
        // Connect only now, so that the first handshake already includes the cluster ID.
        let peers = Arc::new(QuorumPeers::connect(
            &identity,
            listed,
            &config.peers,
            to_peers.controllers.clone(),
        ));
        let mut part = Part::Member;
        if is_new {
            let random = storage::random_id::random_uuid().map_err(StartError::Random)?;
            let newcomer = Newcomer {
                me,
                listed: Vec::new(),
                cluster_id: expected,
                new_cluster_id: random.to_string().into(),
                has_logs: locked.has_logs(),
            };
            match find_cluster(newcomer, &identity, &peers, listeners, authorizer).await {
                Formation::Found(Membership { cluster_id, voters }) => {
                    tracing::info!(%cluster_id, "This node creates a new cluster");
                    identity.belong_to(cluster_id);
                    part = Part::Founder(voters);
                }
                Formation::Join(Membership { cluster_id, voters }) => {
                    tracing::info!(%cluster_id, "This node joins the cluster");
                    identity.belong_to(cluster_id);
                    if !is_controller {
                        part = Part::Observer { voters };
                    } else if voters.contains(&me) && locked.is_metadata_dir_formatted() {
                        part = Part::EmptyVoter;
                    }
                }
                Formation::Wait { .. } | Formation::WaitForFounder { .. } => {}
            }
        }
        Ok(Some(Self { identity, part, peers: Some(peers) }))
    }

    /// Returns the quorum of a standalone node.
    pub(super) fn alone(dirs: &DataDirs) -> Self {
        let me = Voter { node_id: dirs.node_id, directory_id: dirs.metadata_directory_id };
        let identity = Arc::new(Identity::new(me, None));
        identity.belong_to(dirs.cluster_id.as_str().into());
        Self { identity, part: Part::Founder(vec![me]), peers: None }
    }

    /// Runs blocking `work` while responding to handshakes and health checks.
    pub(super) async fn answer_during<T: Send + 'static>(
        &self,
        listeners: &[Listener],
        authorizer: &Arc<dyn Authorizer>,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, StartError> {
        let work = tokio::task::spawn_blocking(work);
        let done = answer_during(listeners, &self.identity, authorizer, work).await;
        done.map_err(|panic| StartError::Failed(format!("the logs cannot be opened: {panic}")))
    }

    pub(super) fn start_controller(
        &self,
        metadata_dir: &Path,
        config: &Arc<LiveConfig>,
        listener: MetadataListener,
    ) -> Result<ControllerHandle, StartError> {
        let peers: Arc<dyn Peers> = match &self.peers {
            Some(peers) => peers.clone(),
            None => Arc::new(NoPeers),
        };
        let founders = match &self.part {
            Part::Founder(voters) => voters.clone(),
            Part::Member | Part::EmptyVoter | Part::Observer { .. } => Vec::new(),
        };
        let settings = config.load();
        let given = settings.controller.metadata_log_max_record_bytes_between_snapshots;
        // The first leader creates these credentials. If a user is in both, the configured one takes precedence.
        let mut first_credentials = import::formatted_credentials(&RealFs, &Source::of(&settings))
            .map_err(StartError::Formatted)?;
        first_credentials.extend(settings.controller.first_users.iter().map(FirstUser::credential));
        let config_of_controller = ControllerConfig {
            me: self.identity.me(),
            voters: founders.clone(),
            listed: self.listed(),
            endpoint: endpoint(&settings),
            cluster_id: self.identity.cluster_id().cloned(),
            first_credentials,
            session_timeout_ms: settings.controller.broker_session_timeout_ms,
            election_timeout_ms: settings.peers.election_timeout_ms,
            snapshot_bytes: given.unwrap_or(ControllerConfig::SNAPSHOT_BYTES_DEFAULT),
        };
        if let Part::Observer { .. } = self.part {
            return Ok(ControllerNode::observe(config_of_controller, listener, peers)?);
        }
        let mut store = open_store(metadata_dir)?;
        if let Part::EmptyVoter = self.part {
            store.set_restored(true).map_err(store_error)?;
        }
        let rules = config.clone();
        let controller =
            ControllerNode::start(config_of_controller, Box::new(store), rules, listener, peers)?;
        if let (Some(cluster_id), false) = (self.identity.cluster_id(), founders.is_empty()) {
            // Other nodes join only a cluster in which some node reports membership.
            let (cluster_id, voters) = (cluster_id.clone(), founders);
            self.identity.set_membership(Membership { cluster_id, voters });
        }
        Ok(controller)
    }

    /// Returns the node IDs of the desired voters. If the configuration lists only addresses, the IDs of nodes that
    /// have not responded yet come from the metadata.
    fn listed(&self) -> Vec<i32> {
        let mut listed = self.peers.as_ref().map(|peers| peers.listed()).unwrap_or_default();
        let known = match &self.part {
            Part::Observer { voters } => voters.clone(),
            Part::Founder(_) | Part::Member | Part::EmptyVoter => {
                // A controller always counts itself as a desired voter. The leader has the final decision.
                listed.push(self.identity.me().node_id);
                let member_of = self.identity.greeting().member_of;
                member_of.map(|cluster| cluster.voters).unwrap_or_default()
            }
        };
        if listed.contains(&UNKNOWN_NODE) {
            listed.extend(known.into_iter().map(|voter| voter.node_id));
        }
        listed.retain(|id| *id != UNKNOWN_NODE);
        listed.sort_unstable();
        listed.dedup();
        listed
    }

    /// Starts reporting lost connections to other controllers and to brokers to the local controller.
    pub(super) fn watch(&self, broker: &Broker) {
        let (controller, config) = (broker.controller(), broker.config());
        if let Part::Observer { .. } = self.part {
            return;
        }
        if let Some(peers) = &self.peers {
            peers.watch(controller);
        }
        // Without a controller listener, no other broker can join.
        if !config.listeners.controller.is_empty() {
            let listener = config.listeners.inter_broker.clone();
            let to_brokers = ToBrokers {
                protocol: config.listeners.protocol(&listener),
                security: broker.to_brokers().clone(),
                listener,
            };
            tokio::spawn(brokers::watch(controller.clone(), to_brokers, config.peers.clone()));
        }
    }

    pub(super) fn peers(&self) -> Option<Arc<QuorumPeers>> {
        self.peers.clone()
    }
}

/// Returns this node's controller endpoint: its entry in the voter list, or else its advertised controller listener.
fn endpoint(config: &BrokerConfig) -> Option<ControllerEndpoint> {
    let is_me = |node: &&ListedNode| node.node_id == Some(config.node_id);
    if let Some(node) = config.controller.quorum.iter().find(is_me) {
        return Some(ControllerEndpoint {
            host: node.address.host.clone(),
            port: node.address.port,
        });
    }
    let advertised = config.listeners.advertised_controller.as_ref()?;
    Some(ControllerEndpoint { host: advertised.host.as_str().into(), port: advertised.port })
}

fn open_store(metadata_dir: &Path) -> Result<SledStore, StartError> {
    SledStore::open(metadata_dir).map_err(store_error)
}

fn store_error(error: StoreError) -> StartError {
    controller::StartError::Node(NodeError::from(error)).into()
}

fn membership(metadata_dir: &Path, me: Voter) -> Result<Option<Membership>, StartError> {
    let known = formation::membership(&open_store(metadata_dir)?, me);
    Ok(known.map_err(controller::StartError::Node)?)
}
