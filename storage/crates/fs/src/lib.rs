//! The interface to the operating system. `storage` re-exports the parts that appear in its API.
//!
//! | module | purpose |
//! |---|---|
//! | [`fs`] | the file system abstraction: real, in-memory and fault-injecting |
//! | [`platform`] | the system calls that differ between Linux and macOS |
//! | [`dir_lock`] | the lock that gives one process a log directory |
//! | [`clock_reading`] | a reading of the system clocks, with its uncertainty |
//! | [`detached`] | short-lived threads that are never joined |
//! | [`invariant`] | logging and counting a violated invariant |
//! | [`isolate`] | catching a panic in one piece of work |
#![cfg_attr(not(test), deny(clippy::unwrap_used, clippy::expect_used, clippy::panic))]
#![deny(clippy::todo, clippy::unimplemented)]

pub mod clock_reading;
pub mod detached;
pub mod dir_lock;
pub mod fs;
pub mod invariant;
pub mod isolate;
pub mod platform;
pub mod privacy;
