//! Framed byte streams over TCP and TLS, and the memory budgets of their buffers. The server and the client share this
//! crate.
#![cfg_attr(not(test), deny(clippy::unwrap_used, clippy::panic))]

pub mod auth_deadline;
pub mod budget;
pub mod buffer_permits;
pub mod buffers;
pub mod cpu;
pub mod input;
pub mod min_read_rate;
pub mod output;
mod per_principal;
pub mod processing;
pub mod protocol_sniff;
pub mod stream;
pub mod tls;
