//! Writes, reads, selects and prints records for the CLI and the web console, on any Kafka-compatible cluster.
//!
//! The release profile optimizes this crate, but neither of those tools. Code that runs for each record belongs here.
#![cfg_attr(not(test), deny(clippy::unwrap_used, clippy::panic))]

pub mod browse;
mod config;
pub mod consumer;
pub mod filter;
pub mod formats;
pub mod json;
pub mod lines;
mod memory;
pub mod offsets;
pub mod print;
pub mod producer;

/// Shows a warning to the user.
pub type Warn = fn(&str);

/// A future with a loop over records. It is boxed so that this crate compiles it, and not its caller.
pub type LocalFuture<'a, T> = std::pin::Pin<Box<dyn Future<Output = T> + 'a>>;
