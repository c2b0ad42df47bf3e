//! SASL authentication of clients, and of this node to other nodes.
//!
//! | file | contents |
//! |---|---|
//! | `exchange.rs` | the SASL state of one connection, including re-authentication |
//! | `mechanism.rs` | the trait that all mechanisms implement |
//! | `plain.rs`, `scram.rs` | the client and server sides of PLAIN and SCRAM |
//! | `revocations.rs` | closes the sessions of removed credentials |
//!
//! [`crate::authenticator`] checks the credentials and builds the responses. `broker_data_plane::dispatch` rejects requests
//! from unauthenticated connections.

pub(crate) mod exchange;
pub(crate) mod mechanism;
pub mod plain;
pub(crate) mod revocations;
pub mod scram;

pub use exchange::{FrameKind, SaslExchange, SaslViolation};
pub use mechanism::{AuthFailure, Credential, Login, Mechanism, SaslStep};
