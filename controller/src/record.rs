//! The records of the metadata log, named as in Kafka.
//!
//! A record states a result, so replaying it involves no decisions. [`encoding`] defines the format and how readers
//! handle records from newer releases.

pub mod encoding;
mod wire;
