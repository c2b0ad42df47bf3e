//! The name of the authorizer audit log.

/// The name of Kafka's authorizer logger.
pub const TARGET: &str = "kafka.authorizer.logger";
