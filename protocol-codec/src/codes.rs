//! Protocol constants that Kafka's schemas do not name. See also [`crate::error_code`] and [`crate::api_key`].

/// Special values of `replica_id` in Fetch and ListOffsets. A follower sends its broker ID instead.
pub mod replica {
    /// An ordinary client.
    pub const CONSUMER: i32 = -1;
    /// A client that reads from a specific replica, as `kafka-replica-verification` does.
    pub const DEBUGGING_CONSUMER: i32 = -2;
}

/// Special values of `timestamp` in ListOffsets.
pub mod offset_spec {
    /// The offset after the last record.
    pub const LATEST: i64 = -1;
    /// The offset of the first record.
    pub const EARLIEST: i64 = -2;
}

/// Endpoint types (KIP-919).
pub mod endpoint {
    /// A broker listener, for clients and other brokers.
    pub const BROKER: i8 = 1;
    /// A controller listener.
    pub const CONTROLLER: i8 = 2;
}

/// Values of `key_type` in FindCoordinator.
pub mod coordinator_type {
    /// A group of any kind.
    pub const GROUP: i8 = 0;
    /// A transactional id.
    pub const TRANSACTION: i8 = 1;
    /// A partition of a share group (KIP-932).
    pub const SHARE: i8 = 2;
}
