//! The network interface that the controller needs: raft messages, forwarded commands and observer fetches. The broker
//! implements it.

use std::future::Future;
use std::pin::Pin;

use bytes::Bytes;
use protocol_codec::BrokerId;
use protocol_codec::messages::quorum_fetch;
use protocol_codec::messages::quorum_messages::RaftMessage;

/// A boxed `'static` future.
pub type BoxFuture<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// The transport to the other nodes of the quorum.
pub trait Peers: Send + Sync + std::fmt::Debug {
    /// Queues messages for in-order delivery, or drops them, because raft retransmits. Must not block: the raft thread
    /// calls it.
    fn send(&self, node_id: BrokerId, messages: Vec<RaftMessage>);

    /// Sends a command to [`crate::ControllerHandle::execute_forwarded`] on another node and returns its response.
    fn forward(&self, node_id: BrokerId, command: Bytes) -> BoxFuture<Result<Bytes, ForwardError>>;

    /// Like [`Peers::forward`], for a call to the balancer. A plan can take seconds, so the responses to heartbeats
    /// must not queue behind such a call.
    fn forward_to_balancer(
        &self,
        node_id: BrokerId,
        command: Bytes,
    ) -> BoxFuture<Result<Bytes, ForwardError>> {
        self.forward(node_id, command)
    }

    /// Fetches committed entries from [`crate::ControllerHandle::serve_fetch`] on a voter. Only observers need this.
    fn fetch(
        &self,
        _node_id: BrokerId,
        _request: quorum_fetch::Request,
    ) -> BoxFuture<Result<quorum_fetch::Response, ForwardError>> {
        Box::pin(std::future::ready(Err(ForwardError::NotSent)))
    }
}

/// The reason that a forwarded command has no response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ForwardError {
    /// It is safe to retry.
    #[error("the command was not sent")]
    NotSent,
    #[error("the command was sent but no response arrived; it may or may not have been executed")]
    NoResponse,
}

/// The [`Peers`] of a single-node quorum.
#[derive(Clone, Copy, Debug, Default)]
pub struct NoPeers;

impl Peers for NoPeers {
    fn send(&self, _node_id: BrokerId, _messages: Vec<RaftMessage>) {}

    fn forward(
        &self,
        _node_id: BrokerId,
        _command: Bytes,
    ) -> BoxFuture<Result<Bytes, ForwardError>> {
        Box::pin(std::future::ready(Err(ForwardError::NotSent)))
    }
}
