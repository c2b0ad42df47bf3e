//! What the controller wants of the network: messages to other nodes, and commands to the one that
//! leads. The broker brings it.

use std::future::Future;
use std::pin::Pin;

use bytes::Bytes;
use protocol_codec::messages::quorum_fetch;
use protocol_codec::messages::quorum_messages::RaftMessage;

/// A future that owns what it needs.
pub type BoxFuture<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// The way to the other nodes.
pub trait Peers: Send + Sync + std::fmt::Debug {
    /// Sends messages soon, in this order, or drops them: raft says everything again. Must not wait:
    /// the raft thread calls it.
    fn send(&self, node_id: i32, messages: Vec<RaftMessage>);

    /// Has another node decide a command with [`crate::ControllerHandle::decide_forwarded`], and
    /// brings its answer.
    fn forward(&self, node_id: i32, command: Bytes) -> BoxFuture<Result<Bytes, ForwardError>>;

    /// Asks a voter with [`crate::ControllerHandle::serve_fetch`] for what is committed. Only nodes
    /// that do not vote need this.
    fn fetch(
        &self,
        _node_id: i32,
        _request: quorum_fetch::Request,
    ) -> BoxFuture<Result<quorum_fetch::Response, ForwardError>> {
        Box::pin(std::future::ready(Err(ForwardError::NotSent)))
    }
}

/// Why a forwarded command has no answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ForwardError {
    /// It is safe to try again.
    #[error("the command was not sent")]
    NotSent,
    #[error("the command was sent but no response arrived; it may or may not have been executed")]
    NoAnswer,
}

/// For a node that is its own quorum.
#[derive(Clone, Copy, Debug, Default)]
pub struct NoPeers;

impl Peers for NoPeers {
    fn send(&self, _node_id: i32, _messages: Vec<RaftMessage>) {}

    fn forward(&self, _node_id: i32, _command: Bytes) -> BoxFuture<Result<Bytes, ForwardError>> {
        Box::pin(std::future::ready(Err(ForwardError::NotSent)))
    }
}
