//! The broker configs of consumer groups (KIP-848), share groups (KIP-932) and streams groups (KIP-1071).

/// A server-side assignor.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Assignor {
    Uniform,
    Range,
    /// The assignor of share groups.
    Simple,
}

impl Assignor {
    /// All assignors.
    pub const ALL: [Self; 3] = [Self::Uniform, Self::Range, Self::Simple];

    /// Returns the name used by clients and in `group.consumer.assignors`.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Uniform => "uniform",
            Self::Range => "range",
            Self::Simple => "simple",
        }
    }
}

/// The minimum time between two assignments of a group (KIP-1263), and the bounds for per-group overrides.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AssignmentInterval {
    pub ms: i32,
    pub ms_min: i32,
    pub ms_max: i32,
}

impl Default for AssignmentInterval {
    fn default() -> Self {
        Self { ms: 0, ms_min: 0, ms_max: 15_000 }
    }
}

/// The membership configs that consumer, share and streams groups each have, such as `group.share.max.size`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MembershipConfig {
    pub session_timeout_ms: i32,
    pub session_timeout_ms_min: i32,
    pub session_timeout_ms_max: i32,
    pub heartbeat_ms: i32,
    pub heartbeat_ms_min: i32,
    pub heartbeat_ms_max: i32,
    pub assignment: AssignmentInterval,
    pub max_size: usize,
}

impl Default for MembershipConfig {
    fn default() -> Self {
        Self {
            session_timeout_ms: 45_000,
            session_timeout_ms_min: 45_000,
            session_timeout_ms_max: 60_000,
            heartbeat_ms: 5_000,
            heartbeat_ms_min: 5_000,
            heartbeat_ms_max: 15_000,
            assignment: AssignmentInterval::default(),
            max_size: i32::MAX as usize,
        }
    }
}

/// The `group.consumer.*` configs of consumer groups (KIP-848).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConsumerGroupConfig {
    pub members: MembershipConfig,
    /// The assignors that members may select. The first is the default.
    pub assignors: Vec<Assignor>,
    pub migration: MigrationPolicy,
}

impl ConsumerGroupConfig {
    /// Returns the first configured assignor, or the uniform assignor if the list is empty.
    pub fn default_assignor(&self) -> Assignor {
        self.assignors.first().copied().unwrap_or(Assignor::Uniform)
    }
}

impl Default for ConsumerGroupConfig {
    fn default() -> Self {
        Self {
            members: MembershipConfig::default(),
            assignors: vec![Assignor::Uniform, Assignor::Range],
            migration: MigrationPolicy::Bidirectional,
        }
    }
}

/// `group.consumer.migration.policy`: the allowed conversions between non-empty classic and consumer groups.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MigrationPolicy {
    Disabled,
    Upgrade,
    Downgrade,
    Bidirectional,
}

impl MigrationPolicy {
    /// Parses a policy name, ignoring case. Config validation has already rejected unknown names.
    pub fn from_name(name: &str) -> Self {
        match name.to_ascii_lowercase().as_str() {
            "disabled" => Self::Disabled,
            "upgrade" => Self::Upgrade,
            "downgrade" => Self::Downgrade,
            _ => Self::Bidirectional,
        }
    }

    /// Returns whether a classic group may be converted to a consumer group (KIP-848).
    pub fn upgrades(self) -> bool {
        matches!(self, Self::Upgrade | Self::Bidirectional)
    }

    /// Returns whether a consumer group (KIP-848) may be converted to a classic group.
    pub fn downgrades(self) -> bool {
        matches!(self, Self::Downgrade | Self::Bidirectional)
    }
}

/// The broker's `group.streams.*` configs. `Default` gives Kafka's defaults.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StreamsConfig {
    pub members: MembershipConfig,
    pub standby_replicas: i32,
    pub standby_replicas_max: i32,
    /// The changelog lag, in offsets, up to which a task counts as caught up.
    pub acceptable_recovery_lag: i64,
    pub task_offset_interval_ms: i32,
    pub task_offset_interval_ms_min: i32,
    pub initial_rebalance_delay_ms: i32,
    /// The keys of the client tags that every member is expected to send.
    pub rack_aware_tags: Vec<String>,
}

impl Default for StreamsConfig {
    fn default() -> Self {
        Self {
            members: MembershipConfig::default(),
            standby_replicas: 0,
            standby_replicas_max: 2,
            acceptable_recovery_lag: 10_000,
            task_offset_interval_ms: 60_000,
            task_offset_interval_ms_min: 15_000,
            initial_rebalance_delay_ms: 3_000,
            rack_aware_tags: Vec::new(),
        }
    }
}
