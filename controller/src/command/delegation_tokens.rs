//! Delegation token commands (KIP-48).
//!
//! Token HMACs never reach the controller: the broker that handles the request derives them from the secret key and
//! passes the token ID. Principals are strings such as `User:alice`.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

/// A request to create a delegation token.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CreateDelegationToken {
    pub owner: Arc<str>,
    pub requester: Arc<str>,
    pub renewers: Vec<Arc<str>>,
    /// The token cannot be renewed beyond this lifetime.
    pub max_lifetime_ms: i64,
    /// How long the token is valid unless it is renewed.
    pub expiry_time_ms: i64,
    pub requester_credential: RequesterCredential,
}

/// The credential with which the requester of a token authenticated.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum RequesterCredential {
    /// A SCRAM credential in the metadata, with Kafka's number for its mechanism.
    Scram(i8),
    /// A user in the JAAS configuration of a listener.
    Jaas,
    /// A certificate or an OAuth token. The cluster cannot detect when its user is deleted.
    #[default]
    External,
}

/// A request to renew, expire or remove a delegation token.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeDelegationToken {
    pub token_id: Arc<str>,
    pub requester: Arc<str>,
    pub change: TokenChange,
}

/// A change to the lifetime of a delegation token.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TokenChange {
    /// Extends the token by `period_ms`.
    Renew {
        period_ms: i64,
    },
    /// Makes the token expire `period_ms` from now, to shorten its lifetime.
    Expire {
        period_ms: i64,
    },
    Remove,
}
