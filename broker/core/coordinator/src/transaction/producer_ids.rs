//! Producer ids, allocated from the controller in blocks. One block is kept in reserve, so that new producers can start
//! while there is no active controller.

use std::time::Duration;

use controller::command::{AllocateProducerIds, ProducerIdsBlock};
use controller::{ApiError, ControllerError, ControllerHandle};
use node_common::broker_epoch::BrokerEpoch;
use protocol_codec::{BrokerId, ProducerId};
use tokio::sync::{Mutex, Notify};

/// Hands out producer ids that are unique in the cluster.
#[derive(Debug)]
pub struct ProducerIdManager {
    broker_id: BrokerId,
    controller: ControllerHandle,
    blocks: Mutex<Blocks>,
    /// Notified when the reserve block is taken.
    taken: Notify,
    epoch: BrokerEpoch,
}

#[derive(Debug)]
struct Blocks {
    /// The remaining ids of the block in use.
    current: ProducerIdsBlock,
    reserve: Option<ProducerIdsBlock>,
}

/// The minimum number of ids that a restore skips. The lost cluster may have used them after its last backup.
pub const RESTORE_GAP: i64 = 1 << 32;

/// The backoff between attempts to allocate a block.
const RETRY_BACKOFF: Duration = Duration::from_secs(1);

/// The reason that no producer id could be allocated.
#[derive(Debug, thiserror::Error)]
pub enum ProducerIdError {
    #[error(transparent)]
    Controller(#[from] ControllerError),
    #[error(transparent)]
    Rejected(ApiError),
}

impl ProducerIdManager {
    /// Creates a manager without any block.
    pub fn new(broker_id: BrokerId, controller: ControllerHandle, epoch: BrokerEpoch) -> Self {
        let current = ProducerIdsBlock { first: ProducerId(0), len: 0 };
        let blocks = Mutex::new(Blocks { current, reserve: None });
        Self { broker_id, controller, blocks, taken: Notify::new(), epoch }
    }

    /// Returns the next id. Waits for the controller only if the reserve is used up too.
    ///
    /// # Errors
    /// The controller is unavailable or rejected the allocation.
    pub async fn next(&self) -> Result<ProducerId, ProducerIdError> {
        let mut blocks = self.blocks.lock().await;
        // The ids of a block from before a restore or the first mirror also occur in the restored or mirrored logs.
        let floor = self.controller.image().producer_ids.next_producer_id.0 - RESTORE_GAP / 2;
        let is_usable = |block: &ProducerIdsBlock| block.len > 0 && block.first.0 >= floor;
        if !is_usable(&blocks.current) {
            blocks.current = match blocks.reserve.take().filter(is_usable) {
                Some(block) => block,
                None => self.allocate().await?,
            };
            self.taken.notify_one();
        }
        let id = blocks.current.first;
        blocks.current.first.0 += 1;
        blocks.current.len -= 1;
        Ok(id)
    }

    /// Refills the reserve whenever it is taken, until the controller stops.
    pub async fn keep_reserve(&self) {
        loop {
            if self.blocks.lock().await.reserve.is_none() {
                match self.allocate().await {
                    Ok(block) => self.blocks.lock().await.reserve = Some(block),
                    Err(ProducerIdError::Controller(ControllerError::Stopped(_))) => return,
                    Err(_) => {
                        tokio::time::sleep(RETRY_BACKOFF).await;
                        continue;
                    }
                }
            }
            self.taken.notified().await;
        }
    }

    async fn allocate(&self) -> Result<ProducerIdsBlock, ProducerIdError> {
        let (broker_id, broker_epoch) = (self.broker_id, self.epoch.get());
        let command = AllocateProducerIds { broker_id, broker_epoch };
        self.controller.submit(command).await?.map_err(ProducerIdError::Rejected)
    }
}
