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
pub mod settings;
mod shutdown;
#[cfg(test)]
mod simulation;
mod startup;
#[cfg(any(test, feature = "testing"))]
pub mod testing;

use std::sync::Arc;
use std::time::Instant;

use broker_common::logging::LogLevels;
use broker_config::BrokerConfig;
use controller::BoxFuture;

use crate::broker::Broker;
use crate::broker::Guards;

pub use startup::StartError;

/// Starts the HTTP listeners of a broker and returns their URLs. The web console is above this crate, so the caller
/// provides it.
pub type HttpServer = fn(Arc<Broker>) -> BoxFuture<Result<Vec<String>, StartError>>;

/// Runs one node until it is told to stop.
///
/// # Errors
/// Why it could not start, or why it could not go on: one sentence for the user.
pub fn run(
    config: BrokerConfig,
    log_levels: LogLevels,
    started: Instant,
    http: HttpServer,
) -> Result<(), StartError> {
    crate::net::rlimit::raise_open_files();
    broker_security::core_dumps::leave_none();
    let runtime = broker_common::blocking::runtime().map_err(StartError::Runtime)?;
    let guards = Guards::of(&config);
    let result = runtime.block_on(async {
        let signals = shutdown::Signals::new().map_err(StartError::Signals)?;
        let mut node = tokio::select! {
            biased;
            begun = startup::start(config, log_levels, guards, http) => begun?,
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
