//! Starts, stops and restarts the process of a node, as a service manager would.

use std::cell::{Cell, RefCell};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use broker_config::{BrokerConfig, Sources};
use broker_server::run::{StartError, run_on};
use storage::fs::MemFs;
use tokio::sync::oneshot;
use tokio::time::sleep;

use super::damage;
use super::plan::{BROKER_PORT, Feature, Plan};
use super::report::fail;
use crate::kernel::{self, MachineId};
use crate::machine::{Backup, Machine, NEWEST_ENTRY};

const SUPERVISION_INTERVAL: Duration = Duration::from_millis(200);
const RESTART_BACKOFF: Duration = Duration::from_secs(2);

/// The name of the mirror whose source is the other cluster.
pub(super) const MIRROR: &str = "peer";

/// The default of `barnabas.mirror.config.dir`.
const MIRROR_CONFIG_DIR: &str = "/etc/barnabas/mirrors";

pub(super) struct Node {
    pub(super) id: MachineId,
    pub(super) machine: Arc<Machine>,
    /// A stopped node is restarted at this time.
    pub(super) down_until: Cell<Duration>,
    /// The number of processes that have been started.
    pub(super) starts: Cell<u32>,
    /// A disk has returned errors since the machine was started, so the process may exit.
    pub(super) has_failed_disk: Cell<bool>,
    /// The index of the newest metadata entry when the machine last lost its page cache or had disk errors. It is
    /// cleared once a later process has registered.
    pub(super) lost_writes_at: Cell<Option<u64>>,
    pub(super) backup: RefCell<Option<Backup>>,
    /// A file is damaged before the next start.
    pub(super) is_damage_pending: Cell<bool>,
    /// The disks at the last start, as the old versions of damaged files.
    old_files: RefCell<Vec<MemFs>>,
    plan: Plan,
    configs: Vec<String>,
    peer_addresses: Vec<String>,
    process: RefCell<Option<Process>>,
}

struct Process {
    /// Dropping it requests a clean shutdown.
    keep_running: Option<oneshot::Sender<()>>,
    result: oneshot::Receiver<Result<(), StartError>>,
}

impl Node {
    pub(super) fn new(id: MachineId, plan: &Plan, machine: Machine) -> Self {
        let dirs: Vec<_> = machine.disks.iter().map(|disk| disk.path.to_string_lossy()).collect();
        let mut configs = plan.node_configs(id);
        configs.push(format!("log.dirs={}", dirs.join(",")));
        let address = |id: &MachineId| format!("{}:{BROKER_PORT}", kernel::address(*id));
        let (down_until, starts, has_failed_disk, backup, process) = Default::default();
        Self {
            id,
            machine: Arc::new(machine),
            down_until,
            starts,
            has_failed_disk,
            backup,
            lost_writes_at: Cell::default(),
            is_damage_pending: Cell::default(),
            old_files: RefCell::default(),
            plan: plan.clone(),
            configs,
            peer_addresses: plan.peer_brokers.iter().map(address).collect(),
            process,
        }
    }

    /// Returns whether the node has a process that is not shutting down.
    pub(super) fn is_running(&self) -> bool {
        self.process.borrow().as_ref().is_some_and(|process| process.keep_running.is_some())
    }

    pub(super) fn shut_down(&self) {
        if let Some(process) = &mut *self.process.borrow_mut() {
            process.keep_running = None;
        }
    }

    pub(super) fn kill(&self) {
        kernel::kill(self.id);
        // A destructor would wake the dead process.
        std::mem::forget(self.process.take());
    }

    /// Cuts the power. This also ends the errors of a failing disk.
    pub(super) fn power_off(&self) {
        kernel::power_off(self.id);
        self.repair_disks();
        self.machine.lose_page_cache();
    }

    /// Ends the errors of a failing disk, and kills the process without a reboot.
    pub(super) fn repair_disks(&self) {
        self.kill();
        self.lost_writes_at.set(Some(NEWEST_ENTRY.borrow().index));
        if self.has_failed_disk.take() {
            self.machine.end_disk_errors();
        }
    }

    fn damage_file(&self) {
        if self.is_damage_pending.take() {
            // The running marker would claim that the files are as the last process left them.
            self.machine.remount();
            damage::apply(&self.plan, self, &self.old_files.borrow());
        }
        damage::delete_tiered_snapshots(self);
        self.old_files.replace(self.machine.disks.iter().map(|disk| disk.files().copy()).collect());
    }

    fn start(&self) {
        if self.plan.has(Feature::DamageFile) {
            self.damage_file();
        }
        tracing::info!("Starting node {}", self.id);
        if !self.peer_addresses.is_empty() {
            let path = Path::new(MIRROR_CONFIG_DIR).join(format!("{MIRROR}.properties"));
            let text = format!("bootstrap.servers={}\n", self.peer_addresses.join(","));
            self.machine.install(&path, &text).expect("the files are in memory");
        }
        let sources = Sources { overrides: self.configs.clone(), ..Sources::default() };
        let config = BrokerConfig::load(&sources).unwrap_or_else(|error| fail(error)).config;
        let (keep_running, stop) = oneshot::channel();
        let (exit, result) = oneshot::channel();
        let machine = self.machine.clone();
        kernel::spawn_process(self.id, move || {
            _ = exit.send(run_on(machine, config, Box::pin(async { _ = stop.await })));
        });
        self.starts.update(|starts| starts + 1);
        self.process.replace(Some(Process { keep_running: Some(keep_running), result }));
    }

    fn check_exit(&self) {
        let result = self.process.borrow_mut().as_mut().map(|process| process.result.try_recv());
        let Some(Ok(result)) = result else { return };
        self.kill();
        if let Err(error) = result {
            if !self.has_failed_disk.get() && !matches!(error, StartError::RegistrationTimeout(_)) {
                fail(format!("node {} has exited: {error}", self.id));
            }
            tracing::info!("Node {} has exited: {error}", self.id);
            self.down_until.update(|until| until.max(kernel::now() + RESTART_BACKOFF));
        }
    }
}

pub(super) async fn supervise(nodes: &[Node]) {
    loop {
        for node in nodes {
            node.check_exit();
            if node.process.borrow().is_none() && kernel::now() >= node.down_until.get() {
                node.start();
            }
        }
        sleep(SUPERVISION_INTERVAL).await;
    }
}
