//! Authentication, authorization and TLS.
//!
//! | file | contents |
//! |---|---|
//! | `context.rs` | the connection and the principal of a request |
//! | `authorizer.rs` | the `Authorizer` trait, and the allow-all default |
//! | `standard.rs` | Kafka's StandardAuthorizer, which enforces ACLs |
//! | `audit.rs` | the log of authorization decisions |
//! | `changes.rs` | the log of administrative changes |
//! | `advice.rs` | startup warnings about security misconfigurations |
//! | `core_dumps.rs` | disables core dumps, which contain secrets |
//! | `sasl.rs` | the SASL exchange and its mechanisms |
//! | `authenticator.rs` | checks credentials against the config and the metadata |
//! | `tls.rs` | keystores, certificates and mTLS principals |
//! | `delegation_tokens.rs` | delegation tokens (KIP-48) |
//! | `http_client.rs` | HTTPS client for identity providers and schema registries |
//! | `oauth.rs` | validating and obtaining OAUTHBEARER tokens |
//! | `kerberos.rs` | Kerberos (GSSAPI) |
//! | `metrics.rs` | authentication and authorizer metrics |
#![cfg_attr(not(test), deny(clippy::unwrap_used, clippy::panic))]

pub mod advice;
pub mod audit;
pub mod authenticator;
mod authorizer;
pub mod changes;
pub mod context;
pub mod core_dumps;
pub mod delegation_tokens;
pub mod http_client;
pub mod kerberos;
pub mod metrics;
pub mod oauth;
pub mod sasl;
pub mod standard;
pub mod tls;

pub use authorizer::{
    AllowAll, Authorizer, CLUSTER_NAME, Decision, Operation, Purpose, Resource, ResourceType,
};
pub use standard::StandardAuthorizer;
