//! The task that makes deletions durable for followers and copying leaders. One checkpoint covers all their partitions.

use std::time::Duration;

use node_common::blocking;
use tokio::time::{Instant, sleep};

use crate::ReplicaManager;

/// The pause after a checkpoint is this multiple of its duration, so that the deletions in 100,000 partitions use at
/// most a tenth of the disk's time.
const PAUSE_FACTOR: u32 = 9;

/// The longest pause, which matters after a disk has hung.
const PAUSE_MAX: Duration = Duration::from_secs(5);

impl ReplicaManager {
    /// Writes the requested checkpoints until the process ends. It blocks on the disks, so it needs its own task.
    pub async fn checkpoint_starts(&self) {
        loop {
            self.shared.start_checkpoint.notified().await;
            let started = Instant::now();
            blocking::allow(|| self.logs.checkpoint_log_start_offsets());
            sleep((started.elapsed() * PAUSE_FACTOR).min(PAUSE_MAX)).await;
        }
    }
}
