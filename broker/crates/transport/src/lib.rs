//! Framed byte streams over TCP and TLS, and the memory budgets of their buffers. The server and the client share this
//! crate.
#![cfg_attr(not(test), deny(clippy::unwrap_used, clippy::panic))]

pub mod budget;
pub mod buffers;
pub mod foreign;
pub mod input;
pub mod output;
pub mod pace;
pub mod per_principal;
pub mod processing;
pub mod strangers;
pub mod stream;
pub mod tls;
