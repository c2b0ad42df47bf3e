//! A node's machine: its disk, and how its broker process starts and ends.

use std::collections::BTreeMap;
use std::io::IoSlice;
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use broker_config::{BrokerConfig, LiveConfig, Sources};
use parking_lot::Mutex;
use storage::fs::{Fs, MemFs, OpenMode, PowerFailure};
use storage::log::producer_state::{ProducerStateManager, snapshot};
use tokio::task::spawn_local;
use tokio::time::sleep;

use super::Defect;
use super::ledger::Contents;
use super::process::Process;
use super::tier::BROKER_CONFIGS;
use super::world::{DATA_PARTITIONS, World, name};

const LOG_DIR: &str = "/data";

/// The way in which a broker process ends, and the effect on its disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stop {
    /// SIGTERM: the broker hands over its leaderships and closes its logs.
    Clean,
    /// SIGKILL. The next process cannot prove that the page cache has survived.
    Kill,
    /// SIGKILL, and the next process finds the same boot ID.
    KillSameBoot,
    PowerCut,
    /// The disk is replaced with an empty one.
    Wipe,
    /// The disk is replaced with an older copy of itself.
    Restore,
}

impl Stop {
    pub(super) fn loses_data(self) -> bool {
        matches!(self, Self::PowerCut | Self::Wipe | Self::Restore)
    }
}

#[derive(Default)]
pub(super) struct Machine {
    pub(super) disk: MemFs,
    pub(super) backup: Option<MemFs>,
    pub(super) process: Option<Rc<Process>>,
    pub(super) was_wiped: bool,
    /// The batches that the logs held when the last process ended.
    pub(super) last_contents: Contents,
    /// The broker epoch of a killed process whose writes are all still in the page cache.
    pub(super) trusted_epoch: Option<i64>,
    /// Identifies the last stop. A later stop cancels the restart that an earlier one has scheduled.
    last_stop: u64,
}

impl Machine {
    /// Frees the process at the end of a run.
    pub(super) fn release(&mut self) {
        if let Some(process) = self.process.take() {
            process.kill();
            process.release();
        }
    }
}

/// Returns the configuration of a node.
pub(super) fn config(node: usize, min_isr: usize, is_tiered: bool) -> Arc<LiveConfig> {
    let mut overrides = vec![
        format!("node.id={node}"),
        format!("log.dirs={LOG_DIR}"),
        format!("min.insync.replicas={min_isr}"),
        "transaction.state.log.num.partitions=1".to_owned(),
        "transaction.abort.timed.out.transaction.cleanup.interval.ms=500".to_owned(),
        "replica.lag.time.max.ms=2000".to_owned(),
    ];
    overrides.extend(BROKER_CONFIGS.iter().filter(|_| is_tiered).map(ToString::to_string));
    cached_config(overrides)
}

/// Returns the configuration with `overrides`. It is cached, because parsing takes longer than a whole run.
pub(super) fn cached_config(overrides: Vec<String>) -> Arc<LiveConfig> {
    static CONFIGS: Mutex<BTreeMap<Vec<String>, Arc<LiveConfig>>> = Mutex::new(BTreeMap::new());
    let load = |overrides: &Vec<String>| {
        let sources = Sources { overrides: overrides.clone(), ..Sources::default() };
        let loaded = BrokerConfig::load(&sources).unwrap();
        Arc::new(LiveConfig::new(loaded.config))
    };
    CONFIGS.lock().entry(overrides).or_insert_with_key(load).clone()
}

/// Rewrites the producer snapshots on a disk so that they have only the last batch of each producer, as in Kafka.
fn shorten_snapshots(fs: &MemFs) {
    for partition in DATA_PARTITIONS {
        let dir = Path::new(LOG_DIR).join(name(partition));
        for entry in
            fs.list(&dir).into_iter().flatten().filter(|entry| entry.name.ends_with(".snapshot"))
        {
            let file = fs.open(&dir.join(entry.name), OpenMode::ReadWrite).unwrap();
            let mut bytes = vec![0; file.len().unwrap() as usize];
            file.read_at(&mut bytes, 0).unwrap();
            let Ok(entries) = snapshot::decode(&bytes) else { continue };
            let last: BTreeMap<_, _> =
                entries.into_iter().map(|entry| (entry.producer_id(), entry)).collect();
            let state =
                ProducerStateManager::from_entries(last.into_values().collect(), 0, i64::MAX);
            file.set_len(0).unwrap();
            file.write_at(&[IoSlice::new(&snapshot::encode(&state))], 0).unwrap();
            file.sync_data().unwrap();
        }
    }
}

impl World {
    /// Returns the broker on `node` if it accepts requests.
    pub(super) fn serving(&self, node: usize) -> Option<Rc<Process>> {
        self.machines[node].borrow().process.clone().filter(|process| process.is_serving.get())
    }

    /// Starts a process that recovers its logs at once and joins the cluster after `delay`.
    pub(super) fn boot(self: &Rc<Self>, node: usize, delay: Duration) {
        if self.has(Defect::SnapshotKeepsLastBatch) {
            shorten_snapshots(&self.machines[node].borrow().disk);
        }
        let process = Process::start(self, node, delay);
        self.machines[node].borrow_mut().process = Some(process);
    }

    pub(super) fn back_up(&self, node: usize) {
        tracing::info!("FAULT: the disk of node {node} is backed up");
        let mut machine = self.machines[node].borrow_mut();
        machine.backup = Some(machine.disk.copy());
    }

    /// Stops a node, whether its broker is running or not, and starts it again after `downtime`.
    pub(super) fn stop(self: &Rc<Self>, node: usize, how: Stop, downtime: Duration) {
        tracing::info!("FAULT: {how:?} of node {node} for {downtime:?}");
        match self.serving(node) {
            Some(process) if how == Stop::Clean => process.request_stop(downtime),
            _ => self.stop_now(node, how, downtime),
        }
    }

    pub(super) fn stop_now(self: &Rc<Self>, node: usize, how: Stop, downtime: Duration) {
        self.end_process(node, how);
        let stop = self.next_id();
        self.machines[node].borrow_mut().last_stop = stop;
        if how.loses_data() {
            let before = self.contents(node);
            self.corrupt_disk(node, how);
            // The logs are recovered now, so that the ledger records the loss while the node is down.
            self.boot(node, downtime);
            return self.note_loss(node, how, &before);
        }
        let world = self.clone();
        spawn_local(async move {
            sleep(downtime).await;
            if world.machines[node].borrow().last_stop == stop {
                world.boot(node, Duration::ZERO);
            }
        });
    }

    fn end_process(&self, node: usize, how: Stop) {
        let Some(process) = self.machines[node].borrow().process.clone() else { return };
        self.after_step(&process);
        let contents = self.contents(node);
        process.kill();
        let epoch = process.last_broker_epoch();
        if how == Stop::Clean {
            assert!(process.logs.close(epoch.unwrap_or(-1)), "the logs were not closed cleanly");
        }
        process.release();
        let is_trusted =
            how == Stop::KillSameBoot || how == Stop::PowerCut && self.has(Defect::TrustsPowerCut);
        let mut machine = self.machines[node].borrow_mut();
        machine.trusted_epoch = epoch.filter(|_| is_trusted);
        (machine.process, machine.last_contents) = (None, contents);
    }

    fn corrupt_disk(&self, node: usize, how: Stop) {
        let mut machine = self.machines[node].borrow_mut();
        if !self.has(Defect::TrustsPowerCut) {
            machine.trusted_epoch = None;
        }
        match (how, &machine.backup) {
            (Stop::Restore, Some(backup)) => machine.disk = backup.copy(),
            (Stop::Wipe, _) => {
                (machine.disk, machine.backup, machine.was_wiped) = (MemFs::new(), None, true);
            }
            // `PowerCut::InOrder` depends on the order in which a hash map lists the logs.
            _ if self.one_in(3) => {
                machine.disk.cut_power(PowerFailure::AnyOrder, self.below(usize::MAX) as u64);
            }
            _ => machine.disk.crash(),
        }
    }
}
