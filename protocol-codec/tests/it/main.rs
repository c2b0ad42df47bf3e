//! Tests of the codec against the output of Kafka's own classes, and against hostile input.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing, reason = "tests")]

mod allocations;
mod golden;
mod hostile;
mod names;
mod oracle;
mod records;
