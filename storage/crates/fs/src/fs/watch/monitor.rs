//! The only code that marks a log directory as hung, and that returns it to service.
//!
//! The monitor never waits for a disk. It parks while no directory has a call in flight, and probes only while one is slow.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use super::detector::{Calls, DiskSample, HangDetector, MonitorAction, SAMPLE_INTERVAL};
use super::{BlockDevice, IoWatch};

/// A parked monitor wakes at this interval, so that its thread can find out that it is no longer needed.
const PARK_MAX: Duration = Duration::from_secs(600);

/// Detects hung log directories. One thread calls [`DiskMonitor::wait`] and [`DiskMonitor::sample`] in turn.
#[derive(Debug, Default)]
pub struct DiskMonitor {
    dirs: Vec<MonitoredDir>,
}

/// The result of one sample of all directories.
#[derive(Clone, Copy, Debug, Default)]
pub struct DiskReport {
    /// A call has been in flight since before the previous sample.
    pub has_blocked_call: bool,
    /// A directory is hung.
    pub has_hung_dir: bool,
    /// This sample has marked a directory as hung.
    pub has_new_hang: bool,
    /// This sample has returned a directory to service.
    pub has_resumed: bool,
}

struct MonitoredDir {
    path: PathBuf,
    watch: Arc<IoWatch>,
    device: BlockDevice,
    detector: HangDetector,
    probe: Arc<dyn Fn() + Send + Sync>,
    probe_thread: Option<JoinHandle<()>>,
}

impl fmt::Debug for MonitoredDir {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MonitoredDir").field("path", &self.path).finish_non_exhaustive()
    }
}

impl DiskMonitor {
    /// Adds the directory at `path`, which hangs after `timeout` without progress. `probe` must perform a minimal
    /// durable write, and return when the disk has responded, even with an error.
    pub fn add(
        &mut self,
        path: &Path,
        watch: Arc<IoWatch>,
        timeout: Duration,
        probe: Arc<dyn Fn() + Send + Sync>,
    ) {
        self.dirs.push(MonitoredDir {
            path: path.to_owned(),
            watch,
            device: BlockDevice::of(path),
            detector: HangDetector::new(timeout),
            probe,
            probe_thread: None,
        });
    }

    /// Blocks until the next sample is due.
    pub fn wait(&self) {
        self.dirs.iter().for_each(|dir| dir.watch.attach_monitor());
        if self.dirs.iter().all(MonitoredDir::is_idle) {
            thread::park_timeout(PARK_MAX);
        }
        thread::sleep(SAMPLE_INTERVAL);
    }

    /// Samples each directory, and probes it, marks it as hung or resumes it.
    pub fn sample(&mut self) -> DiskReport {
        let mut report = DiskReport::default();
        let mut needs_probe = false;
        self.dirs.iter_mut().for_each(|dir| needs_probe |= dir.sample(&mut report));
        if needs_probe {
            // An idle directory may be frozen too, and must not count as an alternative for the blocked clients.
            self.dirs
                .iter_mut()
                .filter(|dir| !dir.is_probing())
                .for_each(MonitoredDir::start_probe);
        }
        report
    }
}

impl MonitoredDir {
    /// Returns whether the monitor may park until the next call.
    fn is_idle(&self) -> bool {
        !self.watch.is_hung()
            && self.detector.longest_stall().is_zero()
            && self.watch.unpark_on_next_call()
    }

    fn is_probing(&self) -> bool {
        self.probe_thread.as_ref().is_some_and(|probe| !probe.is_finished())
    }

    /// Returns whether the directory needs a probe.
    fn sample(&mut self, report: &mut DiskReport) -> bool {
        let calls = self.sample_calls();
        let is_probing = self.is_probing();
        let is_hung = self.watch.is_hung();
        let action = self.detector.observe(DiskSample { calls, is_probing, is_hung });
        self.watch.set_stall(self.detector.longest_stall());
        match action {
            Some(MonitorAction::MarkHung) => {
                self.watch.mark_hung();
                report.has_new_hang = true;
                tracing::error!(
                    dir = %self.path.display(),
                    "Log directory is hung: an I/O call and a probe write have made no progress within \
                     barnabas.disk.hang.timeout.ms. In-sync replicas with healthier disks take over its partitions, \
                     and it returns to service when the disk responds. Check the disk and the kernel log"
                );
            }
            Some(MonitorAction::Resume) if self.watch.try_resume() => {
                report.has_resumed = true;
                tracing::info!(dir = %self.path.display(), "Log directory responds again");
            }
            Some(MonitorAction::Probe | MonitorAction::Resume) | None => {}
        }
        report.has_blocked_call |= calls != Calls::Completed;
        report.has_hung_dir |= self.watch.is_hung();
        matches!(action, Some(MonitorAction::Probe))
    }

    fn sample_calls(&mut self) -> Calls {
        if !self.watch.sample() {
            Calls::Completed
        } else if self.device.sample() {
            Calls::Queued
        } else {
            Calls::Stalled
        }
    }

    fn start_probe(&mut self) {
        drop(self.probe_thread.take_if(|it| it.is_finished()).map(JoinHandle::join));
        let probe = Arc::clone(&self.probe);
        let spawned = thread::Builder::new().name("disk-probe".to_owned()).spawn(move || probe());
        self.probe_thread = spawned
            .inspect_err(
                |error| tracing::warn!(%error, "Cannot start a thread to probe a slow disk"),
            )
            .ok();
    }
}
