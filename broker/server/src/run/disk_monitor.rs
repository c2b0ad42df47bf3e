//! The thread that detects hung log directories and returns them to service.
//!
//! The monitor never accesses a disk itself and does not depend on the runtime. It parks while no directory has an
//! I/O call in flight, and a healthy disk is never probed.

mod detector;

use std::io;
use std::sync::{Arc, Weak};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use node_common::watchdog;
use storage::fs::watch::BlockDevice;
use storage::{LogDir, catch_panic};
use tokio::runtime::Handle;
use tokio::sync::Notify;

use self::detector::{Calls, DiskSample, HangDetector, MonitorAction, SAMPLE_INTERVAL};
use crate::broker::Broker;

/// A parked monitor checks at this interval whether its broker still exists.
const PARK_MAX: Duration = Duration::from_secs(600);

struct Monitor {
    dirs: Vec<MonitoredDir>,
    runtime: Handle,
    /// Triggers a heartbeat.
    heartbeat: Arc<Notify>,
}

struct MonitoredDir {
    dir: Arc<LogDir>,
    device: BlockDevice,
    detector: HangDetector,
    probe: Option<JoinHandle<()>>,
}

/// Starts the monitor, which runs until the broker is dropped. It notifies `heartbeat` when a directory hangs.
pub(super) fn start(broker: &Arc<Broker>, heartbeat: Arc<Notify>) -> io::Result<()> {
    let timeout = Duration::from_millis(broker.config().storage.disk_hang_timeout_ms);
    let monitored = |dir: &Arc<LogDir>| MonitoredDir {
        dir: Arc::clone(dir),
        device: BlockDevice::of(dir.path()),
        detector: HangDetector::new(timeout),
        probe: None,
    };
    let dirs = broker.log_manager().log_dirs().map(monitored).collect();
    let monitor = Monitor { dirs, runtime: Handle::current(), heartbeat };
    let broker = Arc::downgrade(broker);
    thread::Builder::new().name("disk-monitor".to_owned()).spawn(move || monitor.run(&broker))?;
    Ok(())
}

impl Monitor {
    fn run(mut self, broker: &Weak<Broker>) {
        self.dirs.iter().for_each(|monitored_dir| monitored_dir.dir.io().attach_monitor());
        loop {
            thread::sleep(SAMPLE_INTERVAL);
            let Some(broker) = broker.upgrade() else { return };
            catch_panic("the disk monitor", || self.sample(&broker));
            drop(broker);
            let is_idle = |monitored_dir: &MonitoredDir| {
                !monitored_dir.dir.is_hung()
                    && monitored_dir.detector.longest_stall().is_zero()
                    && monitored_dir.dir.io().unpark_on_next_call()
            };
            if self.dirs.iter().all(is_idle) {
                thread::park_timeout(PARK_MAX);
            }
        }
    }

    fn sample(&mut self, broker: &Arc<Broker>) {
        for monitored_dir in &mut self.dirs {
            let sample = DiskSample {
                calls: monitored_dir.sample_calls(),
                is_probing: monitored_dir.probe.as_ref().is_some_and(|probe| !probe.is_finished()),
                is_hung: monitored_dir.dir.is_hung(),
            };
            if sample.calls != Calls::Completed {
                // If the blocked thread is the worker that last polled for network events, the other workers
                // remain parked until a task wakes one of them.
                self.runtime.spawn(async {});
            }
            let action = monitored_dir.detector.observe(sample);
            monitored_dir.dir.io().set_stall(monitored_dir.detector.longest_stall());
            match action {
                Some(MonitorAction::Probe) => monitored_dir.start_probe(broker),
                Some(MonitorAction::MarkHung) => {
                    monitored_dir.mark_hung();
                    self.heartbeat.notify_one();
                }
                Some(MonitorAction::Resume) => monitored_dir.try_resume(broker),
                None => {}
            }
        }
        let has_hung_dir = self.dirs.iter().any(|monitored_dir| monitored_dir.dir.is_hung());
        broker.controller().set_has_hung_log_dir(has_hung_dir);
        // The clients of a single broker with a single directory have no alternative to waiting.
        let has_alternative = || self.dirs.len() > 1 || broker.image().brokers.len() > 1;
        if has_hung_dir && has_alternative() {
            let tasks = watchdog::sweep(&self.runtime);
            if tasks > 0 {
                tracing::warn!(
                    tasks,
                    "Closed connections and restarted tasks that a hung disk blocks"
                );
            }
        }
    }
}

impl MonitoredDir {
    fn sample_calls(&mut self) -> Calls {
        if !self.dir.io().sample() {
            Calls::Completed
        } else if self.device.sample() {
            Calls::Queued
        } else {
            Calls::Stalled
        }
    }

    fn start_probe(&mut self, broker: &Broker) {
        let (logs, dir) = (Arc::clone(broker.replicas().logs()), Arc::clone(&self.dir));
        let probe = thread::Builder::new().name("disk-probe".to_owned());
        let probe = probe.spawn(move || logs.probe(&dir));
        self.probe = probe
            .inspect_err(
                |error| tracing::warn!(%error, "Cannot start a thread to probe a slow disk"),
            )
            .ok();
    }

    fn mark_hung(&self) {
        self.dir.io().mark_hung();
        tracing::error!(
            dir = %self.dir.path().display(),
            "Log directory is hung: an I/O call and a probe write have made no progress within \
             barnabas.disk.hang.timeout.ms. In-sync replicas with healthier disks take over its partitions, and it \
             returns to service when the disk responds. Check the disk and the kernel log"
        );
    }

    fn try_resume(&self, broker: &Broker) {
        if self.dir.io().try_resume() {
            tracing::info!(dir = %self.dir.path().display(), "Log directory responds again");
            // The coordinators have postponed their timers.
            broker.groups().replicas_changed();
            broker.transactions().replicas_changed();
            broker.shares().coordinator().replicas_changed();
        }
    }
}
