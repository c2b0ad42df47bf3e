//! The built-in schema registry: Confluent's REST API on the topic `_schemas`, and the validation of produced records.
//!
//! docs/internals/schema-registry.md explains the design.
#![cfg_attr(not(test), deny(clippy::unwrap_used, clippy::panic))]

mod api;
mod cpu_limit;
mod decide;
pub mod error;
pub mod listener;
pub mod records;
pub mod rest;
pub mod service;
pub mod store;
pub mod subject;
pub mod validation;

pub use api::RegistryApi;
pub use service::Registry;
