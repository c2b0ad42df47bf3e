//! The lifecycle of a node, from startup to shutdown.
//!
//! Startup locks and formats the directories, binds the sockets and recovers the logs. The controller then starts, and
//! its first delta creates the partitions. The broker registers, which bumps the leader epochs after an unclean
//! shutdown, and serves clients once it is unfenced. Connections are rejected until it has registered.
//!
//! Shutdown moves leadership to other brokers, if any, and redirects clients to them. It then stops accepting
//! connections and requests, finishes those in flight, stops the controller, and closes the logs and marks them clean.
//! A node that is still waiting for its cluster shuts down in the same way.

mod address_conflicts;
mod clock_monitor;
mod components;
mod dev;
mod disk_monitor;
mod gauges;
mod host;
mod lag_monitor;
mod lifecycle;
mod metadata_listener;
mod saved_load;
pub mod settings;
mod shutdown;
mod space_wait;
mod startup;
#[cfg(any(test, feature = "testing"))]
pub mod testing;

use std::sync::Arc;
use std::time::Instant;

use broker_config::BrokerConfig;
use controller::{BoxFuture, ControllerState};
use node_common::logging::LogLevels;
use node_common::systemd;

use self::host::RealHost;
use broker_data_plane::broker::Broker;
use broker_data_plane::broker::RequestGuards;

pub use dev::DevOptions;
pub use host::Host;
pub use startup::StartError;
pub use startup::logs::check_former_default;

/// Starts the HTTP listeners of a broker and returns their URLs. The web console is above this crate, so the caller
/// provides it.
pub type HttpServer = fn(Arc<Broker>) -> BoxFuture<Result<Vec<String>, StartError>>;

const NO_HTTP: HttpServer = |_| Box::pin(async { Ok(Vec::new()) });

/// Runs a node until it receives a shutdown signal.
///
/// # Errors
/// The node failed to start or hit a fatal error. The message is one sentence for the operator.
pub fn run(
    config: BrokerConfig,
    log_levels: LogLevels,
    started: Instant,
    http: HttpServer,
) -> Result<(), StartError> {
    run_with(config, log_levels, started, http, None)
}

/// Runs a node like [`run`], optionally with the additional startup steps of `barnabas dev`.
///
/// # Errors
/// The same as for [`run`], or one of the additional steps failed.
pub fn run_with(
    config: BrokerConfig,
    log_levels: LogLevels,
    started: Instant,
    http: HttpServer,
    dev: Option<DevOptions>,
) -> Result<(), StartError> {
    if storage::platform::is_portable() {
        tracing::warn!("This platform is supported for development only. Use Linux in production");
    }
    // The `NOTIFY_SOCKET` that `barnabas dev` inherits belongs to the service that runs the tests.
    if dev.is_none() {
        systemd::enable();
    }
    node_common::rlimit::raise_open_files();
    broker_security::core_dumps::disable();
    let stop = || {
        let signals = shutdown::Signals::new().map_err(StartError::Signals)?;
        Ok(Box::pin(async move { signals.stop().await }) as BoxFuture<()>)
    };
    serve(config, log_levels, started, http, dev, Arc::new(RealHost), Box::new(stop))
}

/// Runs a node on `host` until `stop` completes, without HTTP listeners or signal handlers.
///
/// # Errors
/// The same as for [`run`].
pub fn run_on(
    host: Arc<dyn Host>,
    config: BrokerConfig,
    stop: BoxFuture<()>,
) -> Result<(), StartError> {
    let log_levels = LogLevels::detached("info");
    serve(config, log_levels, Instant::now(), NO_HTTP, None, host, Box::new(|| Ok(stop)))
}

/// Starts a node and shuts it down, after which the process must exit. `stop` is called within the runtime, and
/// returns the request to shut down.
fn serve(
    config: BrokerConfig,
    log_levels: LogLevels,
    started: Instant,
    http: HttpServer,
    dev: Option<DevOptions>,
    host: Arc<dyn Host>,
    stop: Box<dyn FnOnce() -> Result<BoxFuture<()>, StartError>>,
) -> Result<(), StartError> {
    let runtime = node_common::blocking::runtime().map_err(StartError::Runtime)?;
    let guards = RequestGuards::from_config(&config);
    let result = runtime.block_on(async {
        let mut stop = stop()?;
        let starting = systemd::Starting::begin();
        let mut node = tokio::select! {
            biased;
            result = startup::start(config, log_levels, guards, http, host) => result?,
            // The node is still finding its cluster or recovering its logs, which the next startup repeats.
            () = &mut stop => return Ok(()),
        };
        let join = async {
            node.join(started).await?;
            match dev {
                Some(dev) => {
                    dev.finish_startup(&node.broker, &node.console_urls, &node.registry_urls).await
                }
                None => Ok(()),
            }
        };
        let ended = tokio::select! {
            joined = join => match joined {
                Ok(()) => {
                    starting.ready().await;
                    shutdown::wait(&node, stop).await
                }
                Err(error) => Err(error),
            },
            () = &mut stop => Ok(()),
        };
        systemd::stopping();
        // Without its controller, the node cannot hand over its partitions. The other brokers take them over once
        // the process has exited.
        if !matches!(*node.broker.controller().state().borrow(), ControllerState::Failed(_)) {
            shutdown::stop(node).await;
        }
        ended
    });
    // The remaining tasks end with the process. Tokio would stop its timers without waiting for the tasks that are in a
    // blocking call, and such a task then panics.
    std::mem::forget(runtime);
    result
}
