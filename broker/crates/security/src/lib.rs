//! Who may do what.
//!
//! | file | holds |
//! |---|---|
//! | `principal.rs` | who somebody is, and how that is written |
//! | `authorizer.rs` | the question, and the answer where no authorizer is configured |
//! | `standard.rs` | Kafka's StandardAuthorizer, which answers by access control entries |
//! | `audit.rs` | the log of what was allowed and denied |
//! | `changes.rs` | the log of who has changed what |
//! | `advice.rs` | mistakes in the set-up that show only later, said at the start |
//! | `core_dumps.rs` | none are left, since they hold secrets |
//! | `sasl/` | how a client says who he is, and this node to others |
//! | `tls.rs` | keys, certificates, and who somebody is by his |
//! | `delegation_tokens.rs` | secrets by which others log in as somebody, for a while |
//! | `first_users.rs` | whom the settings give to the cluster |
//! | `http_client.rs` | asking identity providers and schema registries over https |
//! | `oauth.rs` | tokens of an identity provider (OAUTHBEARER) |
//! | `hostile.rs` | tests: all that strangers can send to these, damaged |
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
pub mod metrics;
pub mod oauth;
pub mod sasl;
pub mod standard;
pub mod tls;

pub use authorizer::{
    AllowAll, Authorizer, CLUSTER_NAME, Decision, Operation, Purpose, Resource, ResourceType,
};
pub use standard::StandardAuthorizer;
