//! Signal handling and the shutdown sequence, which must fit in Docker's ten-second grace period.

use std::future::poll_fn;
use std::io;
use std::sync::atomic::Ordering;
use std::task::Poll;
use std::time::Duration;

use controller::{BoxFuture, ControllerState};
use rustix::process::Signal as Number;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::Mutex;
use tokio::time::Instant;

use super::startup::{Node, StartError};
use super::{saved_load, settings};
use broker_data_plane::broker::Broker;

/// How long delayed requests get to finish.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);

/// How often to check whether they have finished.
const DRAIN_POLL_INTERVAL: Duration = Duration::from_millis(5);

/// The signals that stop a node and those that must not kill it, the same as in a JVM. They are caught from the
/// beginning of startup.
#[derive(Debug)]
pub(super) struct Signals {
    caught: Mutex<Vec<(&'static str, Signal)>>,
}

/// A JVM prints a thread dump and keeps running.
const QUIT: &str = "SIGQUIT";

/// Raised by a write beyond `ulimit -f`. The write fails and the process keeps running.
const FILE_SIZE: &str = "SIGXFSZ";

const CAUGHT: [(&str, Number); 5] = [
    ("SIGTERM", Number::TERM),
    ("SIGINT", Number::INT),
    ("SIGHUP", Number::HUP),
    (QUIT, Number::QUIT),
    (FILE_SIZE, Number::XFSZ),
];

impl Signals {
    /// Installs the handlers. A signal that the parent process ignores stays ignored, such as SIGHUP under `nohup` or
    /// SIGINT in a background job of a script.
    pub(super) fn new() -> io::Result<Self> {
        let ignored = ignored_signals();
        let caught = CAUGHT
            .into_iter()
            .map(|(name, number)| (name, number.as_raw()))
            .filter(|(_, number)| ignored & 1 << (number - 1) == 0)
            .map(|(name, number)| Ok((name, signal(SignalKind::from_raw(number))?)));
        Ok(Self { caught: Mutex::new(caught.collect::<io::Result<_>>()?) })
    }

    /// Waits for a shutdown signal.
    pub(super) async fn stop(&self) {
        let signal = self.received().await;
        tracing::info!("{signal} received: shutting down");
    }

    async fn received(&self) -> &'static str {
        let mut caught = self.caught.lock().await;
        loop {
            let next = poll_fn(|context| {
                for (name, signal) in &mut *caught {
                    if signal.poll_recv(context).is_ready() {
                        return Poll::Ready(*name);
                    }
                }
                Poll::Pending
            });
            match next.await {
                QUIT => {
                    tracing::info!("{QUIT} received and ignored: Barnabas has no JVM thread dump")
                }
                FILE_SIZE => {
                    tracing::error!(
                        "{FILE_SIZE} received: a file has reached the size limit (ulimit -f)"
                    )
                }
                name => return name,
            }
        }
    }
}

/// Returns the bit mask of signals that were ignored at process start. They stay ignored, as in a JVM, because `nohup`
/// and background jobs rely on that. macOS does not report them.
fn ignored_signals() -> u64 {
    let mask = storage::platform::proc_field("self/status", "SigIgn:");
    mask.and_then(|mask| u64::from_str_radix(&mask, 16).ok()).unwrap_or(0)
}

/// Waits for `stop`, or returns a fatal error.
pub(super) async fn wait(node: &Node, stop: BoxFuture<()>) -> Result<(), StartError> {
    let mut controller = node.broker.controller().state();
    let mut all_offline = node.all_offline.subscribe();
    let mut second_cluster = node.broker.identity().watch_second_cluster();
    tokio::select! {
        () = stop => Ok(()),
        state = controller.wait_for(|state| matches!(state, ControllerState::Failed(_))) => {
            let reason = match state.as_deref() {
                Ok(ControllerState::Failed(reason)) => reason.to_string(),
                Ok(_) | Err(_) => "its thread has exited".to_owned(),
            };
            Err(StartError::Failed(format!("the controller has failed: {reason}")))
        }
        Ok(Some(peer)) = async { second_cluster.wait_for(Option::is_some).await.map(|peer| *peer) } => {
            Err(super::startup::second_cluster::mark(&node.broker.config(), &*node.host.fs(), peer))
        }
        Some(error) = async { node.formation.clone()?.watch(&node.broker).await } => Err(error),
        Ok(_) = all_offline.wait_for(|offline| *offline) => {
            Err(StartError::Failed("all log directories are offline".to_owned()))
        }
    }
}

/// Waits until no client is connected, or no other broker is left to redirect clients to.
async fn nothing_to_redirect(broker: &Broker) {
    loop {
        let image = broker.image();
        if !image.brokers.iter().any(|other| other.id != broker.node_id() && other.is_active()) {
            return;
        }
        tokio::select! {
            () = broker.net().clients.closed() => return,
            applied = broker.controller().wait_for_applied(image.last_applied.index + 1) => {
                if applied.is_err() {
                    return;
                }
            }
        }
    }
}

/// Shuts down all components in order.
pub(super) async fn stop(mut node: Node) {
    let config = node.broker.config();
    if config.controller.controlled_shutdown
        && let Some(lifecycle) = &mut node.lifecycle
    {
        let redirect_time = Duration::from_millis(config.controller.shutdown_redirect_ms);
        lifecycle
            .controlled_shutdown(
                node.broker.replicas(),
                redirect_time,
                nothing_to_redirect(&node.broker),
            )
            .await;
    }
    for task in &node.accepting {
        task.abort();
    }
    let net = node.broker.net();
    net.start_draining();
    node.components.drain();
    let deadline = Instant::now() + DRAIN_TIMEOUT;
    while net.waiting.load(Ordering::Relaxed) > 0 && Instant::now() < deadline {
        tokio::time::sleep(DRAIN_POLL_INTERVAL).await;
    }
    node.components.stop();
    if let Some(tier) = node.broker.tier() {
        tier.record_shutdown().await;
    }
    node.broker.controller().shutdown().await;
    drop(node.lifecycle.take());
    // A process that never registered has changed nothing, so it keeps the previous epoch.
    let broker_epoch = match node.epoch.get() {
        -1 => node.lossless_epoch().unwrap_or(-1),
        epoch => epoch,
    };
    let logs = node.logs.clone();
    let scrubber = node.scrubber;
    let log_dirs = settings::data_dirs(&config).log_dirs;
    let broker = node.broker.clone();
    let close = move || {
        // From here on only a successful fsync proves that the logs are complete.
        for dir in &log_dirs {
            if let Err(error) = node.host.remove_running_marker(dir) {
                tracing::warn!(dir = %dir.display(), %error, "Failed to remove the running marker");
            }
        }
        drop(scrubber);
        let clean = logs.close(broker_epoch);
        saved_load::save(&broker, &*node.host.fs());
        clean
    };
    let clean = tokio::task::spawn_blocking(close).await.unwrap_or(false);
    tracing::info!(clean, "Shut down");
}
