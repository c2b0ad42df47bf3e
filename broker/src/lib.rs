//! The `barnabas` command line: the admin commands and the replacements for the `kafka-*.sh` tools.
//!
//! The server itself is in the other crates below `broker/`. ARCHITECTURE.md describes them.
#![cfg_attr(not(test), deny(clippy::unwrap_used, clippy::panic))]

pub mod cli;
#[cfg(test)]
mod compatibility;
#[cfg(test)]
mod hostile;
