//! Authentication, authorization and resource limits as clients see them: TLS, SASL, ACLs and quotas.

mod acls;
mod caches;
mod certificates;
mod clients;
mod compose;
mod config_files;
mod dead_letters;
mod decompression;
mod delegation_tokens;
mod docs;
mod dual_stack;
mod matrix;
mod metadata_limits;
mod metrics;
mod names;
mod oauth;
mod principals;
mod quotas;
mod revocation;
mod sasl;
mod secrets;
mod state_limits;
mod streams_topics;
mod tls;
mod tls_algorithms;
pub(crate) mod users;
mod x509;
