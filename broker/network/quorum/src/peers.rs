//! The connections to the other nodes of the quorum.
//!
//! Each peer has one connection for raft messages and another for forwarded commands, because a command blocks until
//! raft has committed it. An observer sends no raft messages and uses the first connection for its fetches. Calls to the
//! balancer use a third connection, which is opened on first use.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicI32, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use broker_client::{
    Client, ClientConfig, ClientError, ConnectionState, Security, TrafficCounters,
};
use broker_config::PeerConfig;
use broker_config::quorum::ConfiguredController;
use bytes::Bytes;
use controller::bootstrap::PeerInfo;
use controller::{BoxFuture, ControllerHandle, ForwardError, Peers};
use parking_lot::Mutex;
use protocol_codec::messages::quorum_messages::RaftMessage;
use protocol_codec::messages::{quorum_command, quorum_fetch, quorum_hello, quorum_messages};
use protocol_codec::{BrokerId, ErrorCode};
use tokio::runtime::Handle;

use super::QuorumIdentity;
use super::handshake::{self, QuorumHandshake, UNKNOWN_NODE};

/// The connections to all other nodes of the quorum.
#[derive(Debug)]
pub struct QuorumPeers {
    identity: Arc<QuorumIdentity>,
    /// This node's ID, if the configuration lists it by ID. There is no connection to it.
    own: Option<BrokerId>,
    /// The peers in the configuration.
    peers: Vec<Arc<QuorumPeer>>,
    /// The peers that the configuration does not list, by node ID. They are connected on first use.
    discovered: Mutex<BTreeMap<BrokerId, Arc<QuorumPeer>>>,
    shared: ClientConfig,
    /// A node that does not respond to raft's messages for this long gets a new connection.
    message_timeout: Duration,
    runtime: Handle,
    /// The controller to notify of lost connections, once it has started.
    controller: OnceLock<ControllerHandle>,
}

#[derive(Debug)]
struct QuorumPeer {
    node_id: Arc<AtomicI32>,
    messages: Client,
    commands: Client,
    balancer_calls: OnceLock<Client>,
    commands_config: ClientConfig,
}

impl QuorumPeers {
    /// Connects to every configured node except this one, with the security settings of the controller listener. Must
    /// be called within a Tokio runtime.
    pub fn connect(
        identity: &Arc<QuorumIdentity>,
        listed: &[ConfiguredController],
        config: &PeerConfig,
        security: Security,
    ) -> Self {
        let local_id = identity.local_voter().node_id;
        let request_timeout = config.controller_request_timeout;
        let traffic = Some(Arc::default());
        let shared =
            ClientConfig { request_timeout, traffic, ..ClientConfig::for_peer(config, security) };
        let message_timeout = config.quorum_request_timeout;
        let others = listed.iter().filter(|node| node.node_id != Some(local_id));
        let own = listed.iter().any(|node| node.node_id == Some(local_id)).then_some(local_id);
        let connect =
            |node| Arc::new(QuorumPeer::connect(identity, node, &shared, message_timeout));
        Self {
            identity: identity.clone(),
            own,
            peers: others.map(connect).collect(),
            discovered: Mutex::default(),
            shared,
            message_timeout,
            runtime: Handle::current(),
            controller: OnceLock::new(),
        }
    }

    /// Returns the traffic counters of all connections.
    pub fn traffic(&self) -> Option<Arc<TrafficCounters>> {
        self.shared.traffic.clone()
    }

    /// Starts notifying the controller when a connection is lost or restored.
    pub fn watch(&self, controller: &ControllerHandle) {
        let discovered = self.discovered.lock();
        let _first = self.controller.set(controller.clone());
        self.peers.iter().chain(discovered.values()).for_each(|peer| self.watch_peer(peer));
    }

    fn watch_peer(&self, peer: &QuorumPeer) {
        let Some(controller) = self.controller.get().cloned() else { return };
        let node_id = peer.node_id.clone();
        let mut link = peer.messages.link();
        self.runtime.spawn(async move {
            let is_lost = |link: &ConnectionState| matches!(link, ConnectionState::Lost(_));
            // Both waits end when the client is dropped at shutdown.
            while link.wait_for(is_lost).await.is_ok() {
                controller.peer_lost(BrokerId(node_id.load(Ordering::Acquire)));
                let connected = link.wait_for(|link| *link == ConnectionState::Connected).await;
                if connected.is_err() {
                    return;
                }
                controller.peer_reconnected(BrokerId(node_id.load(Ordering::Acquire)));
            }
        });
    }

    /// Returns the node IDs of all configured nodes, with [`UNKNOWN_NODE`] for those whose ID is not known yet. If only
    /// addresses are configured, this node learns its own ID by connecting to itself.
    pub fn configured_ids(&self) -> Vec<BrokerId> {
        let others = self.peers.iter().map(|peer| BrokerId(peer.node_id.load(Ordering::Acquire)));
        others.chain(self.own).collect()
    }

    /// Sends a handshake to every configured peer that is connected, and returns the successful responses.
    pub async fn handshake_all(&self) -> Vec<PeerInfo> {
        self.handshake(&self.peers).await
    }

    /// Like [`Self::handshake_all`], but for the voters that `responses` name and that the configuration does not list.
    pub async fn handshake_unlisted(&self, responses: &[PeerInfo]) -> Vec<PeerInfo> {
        let clusters = responses.iter().filter_map(|peer| peer.membership.as_ref());
        let mut ids: Vec<_> = clusters.flat_map(|it| &it.voters).map(|it| it.node_id).collect();
        ids.sort_unstable();
        ids.dedup();
        let listed = self.configured_ids();
        let local = self.identity.local_voter().node_id;
        ids.retain(|id| *id != local && !listed.contains(id));
        let unlisted: Vec<_> = ids.into_iter().filter_map(|id| self.find(id)).collect();
        self.handshake(&unlisted).await
    }

    async fn handshake(&self, peers: &[Arc<QuorumPeer>]) -> Vec<PeerInfo> {
        let hello = handshake::local_hello(&self.identity);
        let request = quorum_hello::Request { sender: hello };
        let mut responses = Vec::new();
        for peer in peers {
            if *peer.commands.link().borrow() != ConnectionState::Connected {
                continue;
            }
            if let Ok(response) = peer.commands.call(0, &request).await {
                // The peer may have learned addresses since the connection was opened.
                handshake::learn_addresses(&response.sender, &self.identity);
                responses.extend(handshake::decode_response(&response));
            }
        }
        responses
    }

    /// Describes the unreachable voters and their errors, or returns `None` if all are connected.
    pub fn missing(&self) -> Option<String> {
        let missing: Vec<String> =
            self.peers.iter().filter_map(|peer| peer.connection_error()).collect();
        let all = self.peers.len() + usize::from(self.own.is_some());
        let count = missing.len();
        (count > 0).then(|| format!("waiting for {count} of {all} voters: {}", missing.join("; ")))
    }

    /// Returns the connections to a node, at its configured address or else at its advertised one.
    fn find(&self, node_id: BrokerId) -> Option<Arc<QuorumPeer>> {
        let matches = |peer: &&Arc<QuorumPeer>| peer.node_id.load(Ordering::Acquire) == node_id.0;
        if let Some(listed) = self.peers.iter().find(matches) {
            return Some(listed.clone());
        }
        let address = self.identity.address_of(node_id)?;
        let mut discovered = self.discovered.lock();
        if let Some(known) =
            discovered.get(&node_id).filter(|peer| *peer.messages.address() == address)
        {
            return Some(known.clone());
        }
        // The controller calls this from its own threads, outside the runtime.
        let _runtime = self.runtime.enter();
        let node = ConfiguredController { node_id: Some(node_id), address };
        let peer = Arc::new(QuorumPeer::connect(
            &self.identity,
            &node,
            &self.shared,
            self.message_timeout,
        ));
        self.watch_peer(&peer);
        discovered.insert(node_id, peer.clone());
        Some(peer)
    }

    /// Sends a command on the connection that `connection` selects.
    fn forward_on(
        &self,
        node_id: BrokerId,
        command: Bytes,
        connection: fn(&QuorumPeer) -> Client,
    ) -> BoxFuture<Result<Bytes, ForwardError>> {
        let clients = self.find(node_id).map(|peer| (connection(&peer), peer.messages.link()));
        let request = quorum_command::Request {
            cluster_id: self.cluster_id(),
            from_node: self.identity.local_voter().node_id.0,
            command,
        };
        Box::pin(async move {
            let (client, mut link) = clients.ok_or(ForwardError::NotSent)?;
            if matches!(&*link.borrow(), ConnectionState::Lost(_)) {
                return Err(ForwardError::NotSent);
            }
            let response = tokio::select! {
                response = client.call(0, &request) => response,
                // The raft connection has a shorter timeout, so it detects a frozen or isolated peer much sooner.
                _lost = link.wait_for(|link| matches!(link, ConnectionState::Lost(_))) => {
                    return Err(ForwardError::NoResponse);
                }
            };
            let response = response.map_err(|error| to_forward_error(&error))?;
            let is_executed = response.error_code == i16::from(ErrorCode::None);
            is_executed.then_some(response.outcome).ok_or(ForwardError::NotSent)
        })
    }

    fn cluster_id(&self) -> protocol_codec::StrBytes {
        self.identity.cluster_id().map(|id| (&**id).into()).unwrap_or_default()
    }
}

impl QuorumPeer {
    fn connect(
        identity: &Arc<QuorumIdentity>,
        node: &ConfiguredController,
        shared: &ClientConfig,
        message_timeout: Duration,
    ) -> Self {
        let node_id = Arc::new(AtomicI32::new(node.node_id.unwrap_or(UNKNOWN_NODE).0));
        let hello = QuorumHandshake { identity: identity.clone(), node_id: node_id.clone() };
        let commands = ClientConfig { handshake: Some(Arc::new(hello)), ..shared.clone() };
        let messages = ClientConfig { request_timeout: message_timeout, ..commands.clone() };
        Self {
            node_id,
            messages: Client::connect(node.address.clone(), messages),
            commands: Client::connect(node.address.clone(), commands.clone()),
            balancer_calls: OnceLock::new(),
            commands_config: commands,
        }
    }

    fn balancer_calls(&self) -> Client {
        let connect =
            || Client::connect(self.commands.address().clone(), self.commands_config.clone());
        self.balancer_calls.get_or_init(connect).clone()
    }

    fn connection_error(&self) -> Option<String> {
        let address = self.messages.address();
        match &*self.messages.link().borrow() {
            ConnectionState::Connected => None,
            ConnectionState::Connecting => Some(format!("{address} (connecting)")),
            ConnectionState::Lost(reason) => Some(format!("{address} ({reason})")),
        }
    }
}

impl Peers for QuorumPeers {
    fn send(&self, node_id: BrokerId, messages: Vec<RaftMessage>) {
        let Some(peer) = self.find(node_id) else { return };
        let request = quorum_messages::Request {
            cluster_id: self.cluster_id(),
            from_node: self.identity.local_voter().node_id.0,
            to_node: node_id.0,
            messages,
        };
        // Raft retransmits, and the response is only an acknowledgement, so it is not awaited.
        if let Err(error) = peer.messages.try_send(0, &request) {
            tracing::debug!(node_id = node_id.0, %error, "Dropped raft messages for a peer");
        }
    }

    fn forward(&self, node_id: BrokerId, command: Bytes) -> BoxFuture<Result<Bytes, ForwardError>> {
        self.forward_on(node_id, command, |peer| peer.commands.clone())
    }

    fn forward_to_balancer(
        &self,
        node_id: BrokerId,
        command: Bytes,
    ) -> BoxFuture<Result<Bytes, ForwardError>> {
        self.forward_on(node_id, command, QuorumPeer::balancer_calls)
    }

    fn fetch(
        &self,
        node_id: BrokerId,
        mut request: quorum_fetch::Request,
    ) -> BoxFuture<Result<quorum_fetch::Response, ForwardError>> {
        let client = self.find(node_id).map(|peer| peer.messages.clone());
        request.cluster_id = self.cluster_id();
        Box::pin(async move {
            let client = client.ok_or(ForwardError::NotSent)?;
            client.call(0, &request).await.map_err(|error| to_forward_error(&error))
        })
    }
}

fn to_forward_error(error: &ClientError) -> ForwardError {
    match error {
        ClientError::Unreachable { .. } | ClientError::Busy(_) | ClientError::Encode(_) => {
            ForwardError::NotSent
        }
        ClientError::Disconnected { .. } | ClientError::Decode(_) => ForwardError::NoResponse,
    }
}

#[cfg(test)]
mod tests {
    use bytes::BytesMut;
    use controller::Voter;
    use protocol_codec::Uuid;
    use protocol_codec::frame::encode_response;
    use tokio::io::AsyncWriteExt;

    use node_common::address::Address;

    use super::*;

    /// The command can then be sent to another node immediately.
    #[tokio::test]
    async fn a_command_for_a_lost_node_is_known_not_to_be_sent() {
        let port = std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port();
        let local_id = Voter { node_id: BrokerId(1), directory_id: Uuid::ONE };
        let lost = ConfiguredController {
            node_id: Some(BrokerId(2)),
            address: Address::new("127.0.0.1", port),
        };
        let peers = QuorumPeers::connect(
            &Arc::new(QuorumIdentity::new(local_id, None)),
            &[lost],
            &PeerConfig::with(&[]),
            Security::default(),
        );
        let mut link = peers.peers[0].messages.link();
        link.wait_for(|link| matches!(link, ConnectionState::Lost(_))).await.unwrap();
        for _ in 0..20 {
            assert_eq!(peers.forward(BrokerId(2), Bytes::new()).await, Err(ForwardError::NotSent));
        }
    }

    /// Responses arrive in request order, so a slow plan on the connection for commands would delay heartbeats.
    #[tokio::test]
    async fn calls_to_the_balancer_use_a_separate_connection() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = Address::new("127.0.0.1", listener.local_addr().unwrap().port());
        let local_id = Voter { node_id: BrokerId(1), directory_id: Uuid::ONE };
        let peers = QuorumPeers::connect(
            &Arc::new(QuorumIdentity::new(local_id, None)),
            &[ConfiguredController { node_id: Some(BrokerId(2)), address }],
            &PeerConfig::with(&[]),
            Security::default(),
        );
        let _others = (listener.accept().await.unwrap(), listener.accept().await.unwrap());
        tokio::select! {
            accepted = listener.accept() => assert!(accepted.is_ok()),
            result = peers.forward_to_balancer(BrokerId(2), Bytes::new()) => panic!("{result:?}"),
        }
        assert!(peers.peers[0].balancer_calls.get().is_some(), "it is not a reconnection");
    }

    /// Starts a peer that completes the handshake of each connection and never responds again.
    async fn unresponsive_peer() -> Address {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = Address::new("127.0.0.1", listener.local_addr().unwrap().port());
        let identity =
            QuorumIdentity::new(Voter { node_id: BrokerId(2), directory_id: Uuid::ONE }, None);
        let response = quorum_hello::Response {
            sender: handshake::local_hello(&identity),
            ..Default::default()
        };
        let frame = encode_response::<quorum_hello::Request>(BytesMut::new(), 0, 0, &response);
        let frame = frame.unwrap().buf;
        tokio::spawn(async move {
            let mut streams = Vec::new();
            while let Ok((mut stream, _)) = listener.accept().await {
                stream.write_all(&frame).await.unwrap();
                streams.push(stream);
            }
        });
        address
    }

    #[tokio::test]
    async fn commands_and_raft_messages_time_out_as_configured() {
        let config = PeerConfig::with(&[
            "controller.socket.timeout.ms=20",
            "controller.quorum.request.timeout.ms=1001",
        ]);
        let identity = Arc::new(QuorumIdentity::new(
            Voter { node_id: BrokerId(1), directory_id: Uuid::ONE },
            None,
        ));
        let listed =
            ConfiguredController { node_id: Some(BrokerId(2)), address: unresponsive_peer().await };
        let peers = QuorumPeers::connect(&identity, &[listed], &config, Security::default());
        let peer = &peers.peers[0];
        for (client, expected) in [(&peer.commands, " 20 ms"), (&peer.messages, " 1001 ms")] {
            client.link().wait_for(|link| *link == ConnectionState::Connected).await.unwrap();
            let error = client.call(0, &quorum_hello::Request::default()).await.unwrap_err();
            assert!(error.to_string().ends_with(expected), "{error}");
        }
    }
}
