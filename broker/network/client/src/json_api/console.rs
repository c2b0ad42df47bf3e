//! The bodies of the Console API, which the web console of one broker sends to the other brokers.

use std::net::IpAddr;

use bytes::Bytes;
use protocol_codec::messages::console;
use serde::{Deserialize, Serialize};

use super::JsonRequest;

/// An authenticated console user.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Identity {
    /// The name of the `User:` principal.
    pub user: String,
    /// The names of the `Group:` principals.
    pub groups: Vec<String>,
}

/// A request, with the proof that a broker has sent it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ConsoleRequest {
    /// The ID of the sender.
    pub broker_id: i32,
    /// A random secret of the sender's process. The receiver has it confirmed at that broker's registered address.
    pub proof: String,
    pub action: ConsoleAction,
}

/// The operation of a request. Each response is an `Option<Identity>`.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ConsoleAction {
    /// Makes all later requests of the connection those of this user at this address.
    Assume { identity: Identity, address: IpAddr },
    /// Succeeds if the proof of this request is the receiver's own.
    Confirm,
    /// Returns the identity of a session, or `None` if the session has ended.
    Resolve { secret: String },
    /// Ends a session.
    End { secret: String },
}

impl JsonRequest for ConsoleRequest {
    type Message = console::Request;

    fn message(body: Bytes) -> Self::Message {
        console::Request { body }
    }
}
