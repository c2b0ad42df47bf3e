//! Compares this broker's clock with those of the others, and saves the trusted time for the next startup.
//!
//! [`Clock`] detects a jump whenever it is read, so a late check cannot cause a deletion. This task only decides when a
//! new time is accepted; see [`node_common::clock::trust`].

use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use broker_client::clock::clock_request;
use broker_client::{Client, ClientConfig};
use broker_config::BrokerConfig;
use broker_replication::node::NodeContext;
use node_common::address::Address;
use node_common::clock::trust::{Confirmation, PeerClock, Survey, Trust, Waiting, agree};
use node_common::clock::{Clock, boot_ms, system_ms};
use node_common::task::spawn;
use storage::fs::{Fs, OpenMode, read_file, write_all_at};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::DropGuard;

const FILE: &str = "barnabas-clock";
const FILE_HEADER: &str = "barnabas-clock 1\n";
const FILE_BYTES_MAX: u64 = 4096;

/// The first version of ApiVersions with tagged fields.
const VERSION: i16 = 3;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

/// The interval of the local check, and of surveys while the clock is suspect.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// The interval of surveys and saves while nothing changes. It must be well below the downtime that a restart accepts.
const ROUTINE_INTERVAL: Duration = Duration::from_secs(600);

/// The interval of saves during a waiting period. A restart loses at most this much of the period.
const WAITING_INTERVAL: Duration = Duration::from_secs(10);

/// How long a starting broker waits for a majority of clocks before it delivers scheduled records by its own.
const STARTUP_TIMEOUT: Duration = Duration::from_secs(10);

/// Creates the clock of a node. A dedicated controller expires nothing, so its clock is not checked.
pub(super) fn open(config: &BrokerConfig, fs: &dyn Fs) -> Clock {
    if !config.roles.is_broker() {
        return Clock::new();
    }
    let path = path(config);
    let saved = load(fs, &path).inspect_err(|error| {
        if !matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) {
            tracing::warn!(path = %path.display(), %error, "Ignoring the saved time");
        }
    });
    let trusted = saved.ok().map(|(ms, _)| ms.saturating_sub(boot_ms()));
    Clock::checked(Trust { is_enabled: config.clock_confirm_ms > 0, trusted, ..Trust::default() })
}

/// Starts the monitor, which signals [`NodeContext::clock_checked`].
pub(super) fn start(node: &Arc<NodeContext>, fs: Arc<dyn Fs>) {
    let starting = node.clock_checked.clone().drop_guard();
    // `open` has already reported an unreadable file.
    let waiting = load(&*fs, &path(&node.config())).ok().and_then(|(_, waiting)| waiting);
    spawn(run(node.clone(), fs, Confirmation::resume(waiting, boot_ms()), Some(starting)));
}

async fn run(
    node: Arc<NodeContext>,
    fs: Arc<dyn Fs>,
    mut confirmation: Confirmation,
    mut starting: Option<DropGuard>,
) {
    let (clock, started) = (node.clock, Instant::now());
    let mut saver = Saver::default();
    let (mut surveyed_at, mut last_inputs, mut was_suspect) = (started, None, false);
    while !node.is_draining() {
        let (before, confirm_ms) = (clock.trust(), node.config().clock_confirm_ms);
        let inputs = (peers(&node), confirm_ms);
        let is_stable = before.is_enabled
            && before.is_confirmed
            && before.overruled_by.is_none()
            && !was_suspect
            && clock.problem().is_none()
            && last_inputs.as_ref() == Some(&inputs);
        if !is_stable || surveyed_at.elapsed() >= ROUTINE_INTERVAL {
            let peers = if confirm_ms > 0 { inputs.0.clone() } else { Vec::new() };
            let survey = survey(&node, peers).await;
            clock.set_trust(confirmation.update(before, &survey, confirm_ms));
            (surveyed_at, last_inputs) = (Instant::now(), Some(inputs));
            let problem = clock.problem();
            if problem.is_none()
                || survey.majority().is_some()
                || started.elapsed() >= STARTUP_TIMEOUT
            {
                starting = None;
            }
            if starting.is_none() && was_suspect != problem.is_some() {
                was_suspect = problem.is_some();
                log_change(problem);
            }
        }
        saver.save_if_due(&node, &fs, confirmation.waiting(boot_ms()));
        sleep(CHECK_INTERVAL).await;
    }
}

fn log_change(problem: Option<String>) {
    match problem {
        Some(problem) => tracing::warn!(
            "The system clock is suspect, because {problem}. No data expires by this clock until it is \
             confirmed; see \"A clock is wrong\" in docs/operate/recovery.md"
        ),
        None => tracing::info!("The system clock is trusted again"),
    }
}

/// Returns the inter-broker address of each other registered broker, or `None` if it is offline.
fn peers(node: &NodeContext) -> Vec<Option<Address>> {
    let (image, listener) = (node.image(), node.config().listeners.inter_broker.clone());
    let others = image.brokers.iter().filter(|other| other.id != node.node_id);
    let addresses = others.map(|other| {
        let endpoint = other.endpoint(&listener).filter(|_| other.is_active())?;
        Some(Address::new(endpoint.host.clone(), endpoint.port))
    });
    addresses.collect()
}

async fn survey(node: &NodeContext, addresses: Vec<Option<Address>>) -> Survey {
    let (mut requests, mut peers) = (JoinSet::new(), Vec::new());
    for address in addresses {
        let config = ClientConfig {
            client_id: format!("broker-{}-clock", node.node_id).into(),
            ..ClientConfig::for_peer(&node.config().peers, node.to_brokers.clone())
        };
        requests.spawn(async move {
            let (client, request) = (Client::connect(address?, config), clock_request());
            let response = timeout(REQUEST_TIMEOUT, client.call(VERSION, &request)).await;
            Some((response.ok()?.ok()?, boot_ms()))
        });
    }
    while let Some(result) = requests.join_next().await {
        let Ok(Some((response, received_ms))) = result else {
            peers.push(None);
            continue;
        };
        let offset = |ms: i64| (ms >= 0).then(|| ms - received_ms);
        let trusted = offset(response.barnabas_trusted_time_ms);
        let peer =
            offset(response.barnabas_system_time_ms).map(|system| PeerClock { system, trusted });
        peers.push(peer);
    }
    let boot_ms = boot_ms();
    Survey { boot_ms, system: system_ms() - boot_ms, peers }
}

/// Writes the file on a separate thread, so that a hung disk blocks neither the monitor nor the shutdown.
#[derive(Default)]
struct Saver {
    /// The offset and the start of the last write, and its thread.
    last: Option<(i64, Instant, JoinHandle<()>)>,
    /// The last write included a waiting period.
    was_waiting: bool,
}

impl Saver {
    fn save_if_due(&mut self, node: &NodeContext, fs: &Arc<dyn Fs>, waiting: Option<Waiting>) {
        let Some(trusted) = node.clock.trust().trusted else { return };
        let interval = match (self.was_waiting, waiting.is_some()) {
            (false, false) => ROUTINE_INTERVAL,
            (true, true) => WAITING_INTERVAL,
            _ => Duration::ZERO,
        };
        let is_due = self.last.as_ref().is_none_or(|(saved, at, thread)| {
            thread.is_finished() && (!agree(*saved, trusted) || at.elapsed() >= interval)
        });
        if !is_due {
            return;
        }
        self.was_waiting = waiting.is_some();
        let (fs, path) = (fs.clone(), path(&node.config()));
        let write = move || {
            if let Err(error) = save(&*fs, &path, trusted.saturating_add(boot_ms()), waiting) {
                tracing::warn!(path = %path.display(), %error, "Failed to save the time");
            }
        };
        match thread::Builder::new().name("clock-file".to_owned()).spawn(write) {
            Ok(thread) => self.last = Some((trusted, Instant::now(), thread)),
            Err(error) => tracing::warn!(%error, "Failed to start the thread that saves the time"),
        }
    }
}

fn path(config: &BrokerConfig) -> PathBuf {
    config.controller.metadata_log_dir.join(FILE)
}

fn load(fs: &dyn Fs, path: &Path) -> io::Result<(i64, Option<Waiting>)> {
    let content =
        String::from_utf8(read_file(fs, path, FILE_BYTES_MAX)?).map_err(io::Error::other)?;
    let number = |line: usize| -> Option<i64> {
        content.strip_prefix(FILE_HEADER)?.lines().nth(line)?.get(..20)?.parse().ok()
    };
    let waiting = number(1).filter(|ms| *ms > 0).zip(number(2));
    let waiting = waiting.map(|(time_ms, waited_ms)| Waiting { time_ms, waited_ms });
    number(0)
        .map(|ms| (ms, waiting))
        .ok_or_else(|| io::Error::other("the file is incomplete or has an unknown version"))
}

/// Overwrites one sector in place, which is atomic and needs no free space.
///
/// Only the first value is fsynced. An old value is safe, but a single broker without one accepts any system time.
fn save(fs: &dyn Fs, path: &Path, trusted_ms: i64, waiting: Option<Waiting>) -> io::Result<()> {
    let Waiting { time_ms, waited_ms } = waiting.unwrap_or_default();
    let content = format!("{FILE_HEADER}{trusted_ms:020}\n{time_ms:020}\n{waited_ms:020}\n");
    let is_first = load(fs, path).is_err();
    let file = fs.open(path, OpenMode::Create)?;
    write_all_at(&*file, &mut [IoSlice::new(content.as_bytes())], 0)?;
    if is_first && let Some(dir) = path.parent() {
        file.sync_data()?;
        fs.sync_dir(dir)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use storage::fs::MemFs;

    use super::*;

    #[test]
    fn first_saved_time_survives_a_power_failure() {
        for has_empty_file in [false, true] {
            let (fs, path) = (MemFs::new(), Path::new("/").join(FILE));
            if has_empty_file {
                fs.open(&path, OpenMode::Create).unwrap();
            }
            save(&fs, &path, 1_000, None).unwrap();
            save(&fs, &path, 2_000, None).unwrap();
            fs.crash();
            assert_eq!(load(&fs, &path).unwrap(), (1_000, None));
        }
    }
}
