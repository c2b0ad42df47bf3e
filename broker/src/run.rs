//! One node from start to stop.
//!
//! Start: directories are locked and formatted, sockets bound, logs recovered; then the controller
//! starts and its first delta makes the partitions; the broker registers, which raises the leader epochs
//! if the last stop was unclean, and is unfenced; only then clients are served. Until it has registered
//! they are refused.
//!
//! Stop: other brokers take over what this one leads, if there are any, and it redirects its clients to
//! them; no more connections and requests; what is under way finishes; the controller stops, then the logs
//! are closed and marked clean. A node that still waits for its cluster stops in the same way.

mod disk_monitor;
mod follow;
mod gauges;
mod lifecycle;
mod neighbours;
pub(crate) mod settings;
mod shutdown;
#[cfg(test)]
mod simulation;
mod startup;
#[cfg(test)]
pub(crate) mod testing;

use std::time::Instant;

use crate::broker::Guards;
use crate::config::BrokerConfig;
use crate::logging::LogLevels;

pub use startup::StartError;

/// Runs one node until it is told to stop.
///
/// # Errors
/// Why it could not start, or why it could not go on: one sentence for the user.
pub fn run(
    config: BrokerConfig,
    log_levels: LogLevels,
    started: Instant,
) -> Result<(), StartError> {
    crate::net::rlimit::raise_open_files();
    crate::security::core_dumps::leave_none();
    let runtime = crate::blocking::runtime().map_err(StartError::Runtime)?;
    let guards = Guards::of(&config);
    let result = runtime.block_on(async {
        let signals = shutdown::Signals::new().map_err(StartError::Signals)?;
        let mut node = tokio::select! {
            biased;
            begun = startup::start(config, log_levels, guards) => begun?,
            // It still looks for its cluster or recovers its logs, which the next start does anew.
            () = signals.stop() => return Ok(()),
        };
        let ended = tokio::select! {
            joined = node.join(started) => match joined {
                Ok(()) => shutdown::wait(&node, &signals).await,
                Err(error) => Err(error),
            },
            () = signals.stop() => Ok(()),
        };
        shutdown::stop(node).await;
        ended
    });
    runtime.shutdown_timeout(shutdown::RUNTIME_TIMEOUT);
    result
}
