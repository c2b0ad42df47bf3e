//! Slow tests against third-party software.
//!
//! `./test` skips this module and `./test ecosystem` runs only this module. Both select it by the
//! name `ecosystem::`, so they share one build.

mod connect;
mod container;
mod flink;
mod network_faults;
mod old_clients;
mod secured_kafka;
mod streams;
mod tools;
