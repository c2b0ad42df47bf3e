//! The cluster bootstrap: until a node knows its cluster, it repeats handshakes with the configured controllers,
//! responds to theirs, and follows the decision of [`controller::formation`].
//!
//! No ACLs are available yet, so if an authorizer is configured, only super users can complete a handshake.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use broker_security::authenticator::reception;
use broker_security::authenticator::reception::Received;
use broker_security::context::{ConnectionInfo, ListenerKind, RequestContext};
use broker_security::{Authorizer, Decision, Operation, Purpose, Resource};
use broker_transport::output::Output;
use broker_transport::strangers::Patience;
use bytes::BytesMut;
use controller::formation::{Formation, FormationError, Greeting, Newcomer};
use protocol_codec::frame::{FrameDecoder, encode_response};
use protocol_codec::header::RequestHeader;
use protocol_codec::messages::{api_versions, quorum_hello};
use protocol_codec::wire::Reader;
use protocol_codec::{ApiKey, ErrorCode};
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::codec::Decoder;

use super::Identity;
use super::greeting;
use super::peers::QuorumPeers;
use crate::net::entrance::Entrance;
use crate::net::listener::Listener;

/// The interval between handshake rounds.
const INTERVAL: Duration = Duration::from_millis(100);

/// The interval between log messages about missing voters.
pub const SAY_INTERVAL: Duration = Duration::from_secs(5);

/// The maximum size of a handshake frame.
const FRAME_BYTES_MAX: usize = 64 << 10;

/// The maximum number of concurrent connections, which exceeds the size of any quorum.
const CONNECTIONS_MAX: usize = 64;

/// An idle connection is closed after this long to free its slot.
const IDLE_MAX: Duration = Duration::from_secs(30);

/// Waits until it is known which cluster this node creates or joins.
pub async fn find_cluster(
    newcomer: Newcomer,
    identity: &Arc<Identity>,
    peers: &QuorumPeers,
    listeners: &[Listener],
    authorizer: &Arc<dyn Authorizer>,
) -> Formation {
    answer_during(listeners, identity, authorizer, decide(newcomer, peers)).await
}

/// Runs `work` while responding to handshakes and health checks. Other requests close the connection.
pub async fn answer_during<T>(
    listeners: &[Listener],
    identity: &Arc<Identity>,
    authorizer: &Arc<dyn Authorizer>,
    work: impl Future<Output = T>,
) -> T {
    tokio::select! {
        done = work => done,
        never = answer_greetings(listeners, identity, authorizer) => match never {},
    }
}

async fn decide(mut newcomer: Newcomer, peers: &QuorumPeers) -> Formation {
    let mut say_at = Instant::now() + SAY_INTERVAL;
    let mut last_error: Option<FormationError> = None;
    loop {
        // Use only the current responses, because a node that responded earlier may have stopped.
        let greetings: BTreeMap<i32, Greeting> =
            peers.greet().await.into_iter().map(|g| (g.from.node_id, g)).collect();
        newcomer.listed = peers.listed();
        match newcomer.decide(&greetings) {
            Ok(Formation::Wait { .. } | Formation::WaitForFounder { .. }) => last_error = None,
            Ok(found) => return found,
            Err(error) if last_error.as_ref() == Some(&error) => {}
            Err(error) => {
                tracing::error!("This node cannot join its cluster: {error}");
                last_error = Some(error);
            }
        }
        if Instant::now() >= say_at {
            say_at = Instant::now() + SAY_INTERVAL;
            if let Some(missing) = peers.missing() {
                tracing::info!("No cluster yet, {missing}");
            }
        }
        sleep(INTERVAL).await;
    }
}

/// Accepts connections and responds to handshakes and health checks until the future is dropped.
async fn answer_greetings(
    listeners: &[Listener],
    identity: &Arc<Identity>,
    authorizer: &Arc<dyn Authorizer>,
) -> Infallible {
    let mut answering = JoinSet::new();
    loop {
        tokio::select! {
            accepted = Listener::accept_any(listeners), if answering.len() < CONNECTIONS_MAX => match accepted {
                Ok((stream, entrance)) => {
                    let (identity, authorizer) = (identity.clone(), authorizer.clone());
                    answering.spawn(async move {
                        let answered = answer_on(stream, &entrance, &identity, &*authorizer);
                        if let Err(error) = answered.await {
                            tracing::debug!("Failed to respond to a quorum handshake: {error}");
                        }
                    });
                }
                Err(error) => {
                    tracing::debug!("Failed to accept a connection: {error}");
                    sleep(INTERVAL).await;
                }
            },
            Some(_ended) = answering.join_next() => {}
        }
    }
}

async fn answer_on(
    stream: TcpStream,
    entrance: &Entrance,
    identity: &Identity,
    authorizer: &dyn Authorizer,
) -> io::Result<()> {
    let invalid = |error: &dyn std::fmt::Display| io::Error::other(error.to_string());
    let mut decoder = FrameDecoder::new(FRAME_BYTES_MAX);
    let mut received = BytesMut::new();
    stream.set_nodelay(true)?;
    let client = Arc::new(ConnectionInfo::new(0, &entrance.info, stream.peer_addr()?));
    let entering = entrance.secure(stream, &mut Patience::default()).await;
    let (mut transport, principal) = entering.map_err(|e| invalid(&e))?;
    if let Some(principal) = principal {
        client.authenticated_as(principal);
    }
    let mut output = Output::default();
    loop {
        while let Some(frame) = decoder.decode(&mut received).map_err(|e| invalid(&e))? {
            let frame = match reception::receive(entrance.authenticator(), &client, frame).await? {
                Received::Request(frame) => frame,
                Received::Answered(answer) => {
                    output.push(answer);
                    output.write_all(&mut transport).await?;
                    continue;
                }
                Received::Refused(answer) => {
                    output.push(answer);
                    return output.write_all(&mut transport).await;
                }
            };
            let header = RequestHeader::decode(&mut Reader::new(frame)).map_err(|e| invalid(&e))?;
            let (id, into) = (header.correlation_id, BytesMut::new());
            let answer = match (header.api_key, header.api_version) {
                // Quorum details are not revealed on client listeners.
                (ApiKey::QuorumHello, 0) if entrance.info.kind == ListenerKind::Controller => {
                    let response = greet(identity, authorizer, &client, header);
                    encode_response::<quorum_hello::Request>(into, 0, id, &response)
                }
                // A health check. The empty API list shows that the node is alive but not serving yet.
                (ApiKey::ApiVersions, 0) => {
                    let response = api_versions::Response::default();
                    encode_response::<api_versions::Request>(into, 0, id, &response)
                }
                // Close the connection. The client retries until the node serves.
                _ => return Ok(()),
            };
            output.push(answer.map_err(|e| invalid(&e))?.buf.freeze());
            output.write_all(&mut transport).await?;
        }
        if timeout(IDLE_MAX, transport.read_buf(&mut received)).await?? == 0 {
            return Ok(());
        }
    }
}

/// Authorizes a QuorumHello request and builds its response.
fn greet(
    identity: &Identity,
    authorizer: &dyn Authorizer,
    client: &Arc<ConnectionInfo>,
    header: RequestHeader,
) -> quorum_hello::Response {
    let request = RequestContext {
        api_key: header.api_key,
        api_version: header.api_version,
        correlation_id: header.correlation_id,
        client_id: header.client_id,
        connection: client.clone(),
        received: Instant::now().into_std(),
        answer_bytes_max: FRAME_BYTES_MAX,
    };
    let (operation, cluster) = (Operation::ClusterAction, Resource::Cluster);
    match authorizer.authorize(&request, operation, cluster, Purpose::Act) {
        Decision::Allowed => {
            quorum_hello::Response { greeting: greeting::own(identity), ..Default::default() }
        }
        Decision::Denied => {
            let error_code = ErrorCode::ClusterAuthorizationFailed.code();
            quorum_hello::Response { error_code, ..Default::default() }
        }
    }
}
