//! Slow tests against third-party software.
//!
//! `./test` skips every test with `ecosystem::` in its path, and `./test ecosystem` runs them. A slow test that shares
//! helpers with fast ones stays in their file, inside a nested `mod ecosystem`.

mod connect;
mod container;
mod flink;
mod golden;
mod network_faults;
mod old_clients;
mod secured_kafka;
mod streams;
mod tools;
