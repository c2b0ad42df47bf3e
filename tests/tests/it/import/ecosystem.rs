//! Import tests that start Kafka repeatedly.

mod killed;
mod rollback;
