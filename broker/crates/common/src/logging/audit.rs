//! The name of the authorizer audit log.

/// Kafka's name of the audit log.
pub const TARGET: &str = "kafka.authorizer.logger";
