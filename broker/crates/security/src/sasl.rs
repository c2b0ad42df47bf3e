//! SASL authentication of clients, and of this node to other nodes.
//!
//! | file | contents |
//! |---|---|
//! | `exchange.rs` | the SASL state of one connection, including re-authentication |
//! | `mechanism.rs` | the trait that all mechanisms implement |
//! | `plain.rs`, `scram.rs` | the client and server sides of PLAIN and SCRAM |
//! | `responses.rs` | SaslHandshake and SaslAuthenticate responses |
//! | `authenticator.rs` | checks credentials against the config and the metadata |
//! | `startup_auth.rs` | authentication before the broker has started |
//! | `revocations.rs` | closes the sessions of removed credentials |
//! | `failures.rs` | logs failed authentications |
//! | `salt.rs` | salts and nonces |
//!
//! [`crate::dispatch::start`] rejects requests from unauthenticated connections. The two APIs are in
//! `handlers/sasl_*.rs`.

pub(crate) mod exchange;
pub(crate) mod mechanism;
pub mod plain;
pub(crate) mod revocations;
pub mod scram;

pub use exchange::{FrameKind, SaslExchange, SaslViolation};
pub use mechanism::{AuthFailure, Credential, Login, Mechanism, SaslStep};
