//! SASL: how a client says who he is before anything else, and how this node says it to the others.
//!
//! | file | holds |
//! |---|---|
//! | `exchange.rs` | the state of one connection, from the first frame to authenticating again |
//! | `mechanism.rs` | the seam behind which PLAIN, SCRAM and others stand |
//! | `plain.rs`, `scram.rs` | these two, both sides |
//! | `answers.rs` | what the client is told |
//! | `authenticator.rs` | whom the settings and the metadata let in |
//! | `reception.rs` | the same before there is a broker |
//! | `revocations.rs` | who was removed while he was connected |
//! | `failures.rs` | who was not let in, for the log |
//! | `salt.rs` | salts and nonces |
//!
//! The gate is in [`crate::dispatch::start`], the two APIs in `handlers/sasl_*.rs`.

pub(crate) mod exchange;
pub(crate) mod mechanism;
pub mod plain;
pub(crate) mod revocations;
pub mod scram;

pub use exchange::{Exchange, Frame, Unexpected};
pub use mechanism::{Credential, Login, Mechanism, Refusal, Step};
