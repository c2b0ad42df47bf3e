//! Timeouts and socket options of the connections from this node to the other nodes.

use std::time::Duration;

use super::reader::Reader;

const SETUP_TIMEOUT: &str = "socket.connection.setup.timeout.ms";
const SETUP_TIMEOUT_MAX: &str = "socket.connection.setup.timeout.max.ms";

/// A metadata fetch waits up to 500 ms for new entries, so a shorter request timeout would fail every idle fetch.
const QUORUM_REQUEST_TIMEOUT_MIN: Duration = Duration::from_secs(1);

/// How this node connects to other brokers and to controllers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerConfig {
    /// `request.timeout.ms`, for requests between coordinators and partition leaders.
    pub request_timeout: Duration,
    /// `controller.socket.timeout.ms`, for commands to the active controller.
    pub controller_request_timeout: Duration,
    /// The timeout of raft messages and metadata fetches.
    pub quorum_request_timeout: Duration,
    /// Raft's election timeout.
    pub election_timeout_ms: i64,
    pub connect_timeout: ConnectTimeout,
    /// `replica.socket.receive.buffer.bytes`. `None` lets the kernel tune the buffer.
    pub replica_receive_buffer_bytes: Option<u32>,
    /// `initial.broker.registration.timeout.ms`, if it is set.
    pub registration_timeout: Option<Duration>,
    /// `controller.quorum.auto.join.enable`
    pub auto_join: bool,
}

/// The timeout of a connection attempt. It doubles after each failed attempt, up to `max` (KIP-601).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ConnectTimeout {
    pub initial: Duration,
    pub max: Duration,
}

impl Default for ConnectTimeout {
    /// Shorter than Kafka's 10 s, because each attempt resolves the name again and a restarted peer may have a new
    /// address.
    fn default() -> Self {
        Self { initial: Duration::from_secs(2), max: Duration::from_secs(2) }
    }
}

impl PeerConfig {
    pub(super) fn read(read: &Reader<'_>) -> Self {
        let fetch_timeout = read.explicit_millis("controller.quorum.fetch.timeout.ms");
        // Raft has one timeout for followers and candidates, so the longer of Kafka's two applies.
        let election_timeout_ms = read
            .explicit("controller.quorum.fetch.timeout.ms")
            .unwrap_or(controller::ControllerConfig::ELECTION_TIMEOUT_MS_DEFAULT)
            .max(read.explicit("controller.quorum.election.timeout.ms").unwrap_or(0));
        // A request that times out closes the connection, and losing the leader's connection starts an election.
        let quorum_request_timeout = read
            .millis("controller.quorum.request.timeout.ms")
            .max(fetch_timeout.unwrap_or_default())
            .max(QUORUM_REQUEST_TIMEOUT_MIN);
        let connect_timeout =
            match read.explicit(SETUP_TIMEOUT).or(read.explicit(SETUP_TIMEOUT_MAX)) {
                Some(_) => {
                    let max = read.millis(SETUP_TIMEOUT_MAX);
                    ConnectTimeout { initial: read.millis(SETUP_TIMEOUT).min(max), max }
                }
                None => ConnectTimeout::default(),
            };
        let receive_buffer = read.explicit("replica.socket.receive.buffer.bytes");
        Self {
            request_timeout: read.millis("request.timeout.ms"),
            controller_request_timeout: read.millis("controller.socket.timeout.ms"),
            quorum_request_timeout,
            election_timeout_ms,
            connect_timeout,
            replica_receive_buffer_bytes: receive_buffer.and_then(|bytes| bytes.try_into().ok()),
            registration_timeout: read.explicit_millis("initial.broker.registration.timeout.ms"),
            auto_join: read.flag("controller.quorum.auto.join.enable"),
        }
    }
}

#[cfg(any(test, feature = "testing"))]
#[allow(clippy::unwrap_used, reason = "this is compiled only for tests")]
impl PeerConfig {
    /// Returns the peer config of a node with these `key=value` overrides.
    pub fn with(overrides: &[&str]) -> Self {
        let overrides = overrides.iter().map(|setting| (*setting).to_owned()).collect();
        let sources = super::Sources { overrides, ..super::Sources::default() };
        super::BrokerConfig::load(&sources).unwrap().config.peers
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_longer_quorum_timeout_becomes_the_election_timeout() {
        let timeouts = |overrides: &[&str]| {
            let config = PeerConfig::with(overrides);
            (config.election_timeout_ms, config.quorum_request_timeout.as_millis())
        };
        assert_eq!(timeouts(&[]), (1_000, 2_000));
        assert_eq!(timeouts(&["controller.quorum.fetch.timeout.ms=500"]), (500, 2_000));
        assert_eq!(timeouts(&["controller.quorum.fetch.timeout.ms=9000"]), (9_000, 9_000));
        assert_eq!(timeouts(&["controller.quorum.election.timeout.ms=100"]), (1_000, 2_000));
        assert_eq!(timeouts(&["controller.quorum.election.timeout.ms=4000"]), (4_000, 2_000));
        assert_eq!(timeouts(&["controller.quorum.request.timeout.ms=1"]), (1_000, 1_000));
    }
}
