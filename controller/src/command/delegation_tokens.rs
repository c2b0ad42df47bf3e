//! Delegation tokens (KIP-48). Their secrets never come here: whoever takes a request has the key that they follow
//! from, and says which token is meant. Principals are texts such as `User:alice`.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CreateDelegationToken {
    pub owner: Arc<str>,
    pub requester: Arc<str>,
    pub renewers: Vec<Arc<str>>,
    /// Nobody can prolong it beyond this.
    pub max_lifetime_ms: i64,
    /// How long it is valid unless it is renewed.
    pub expiry_time_ms: i64,
    #[serde(default)]
    pub requester_credential: RequesterCredential,
}

/// The credential with which the requester of a token authenticated.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum RequesterCredential {
    /// A SCRAM credential in the metadata, with Kafka's number for its mechanism.
    Scram(i8),
    /// A user in the JAAS configuration of a listener.
    Jaas,
    /// A certificate or an OAuth token. The cluster cannot tell when its user is deleted.
    #[default]
    External,
}

/// Renews a token, shortens its life or ends it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeDelegationToken {
    pub token_id: Arc<str>,
    pub requester: Arc<str>,
    pub change: TokenChange,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TokenChange {
    /// It is valid for another so long.
    Renew {
        period_ms: i64,
    },
    /// It is valid for so long from now on: asked by who wants it to end sooner.
    Expire {
        period_ms: i64,
    },
    Remove,
}
