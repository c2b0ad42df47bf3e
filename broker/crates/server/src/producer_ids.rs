//! Producer ids for idempotent producers, taken from the controller in blocks. One block is kept in reserve,
//! so that new producers begin also while no controller decides.

use std::time::Duration;

use broker_common::broker_epoch::BrokerEpoch;
use controller::command::{Command, Outcome, ProducerIdsBlock};
use controller::{ApiError, ControllerError, ControllerHandle};
use tokio::sync::{Mutex, Notify};

/// Gives out producer ids that no other producer of the cluster has.
#[derive(Debug)]
pub struct ProducerIds {
    broker_id: i32,
    controller: ControllerHandle,
    blocks: Mutex<Blocks>,
    /// The reserve was taken.
    taken: Notify,
    epoch: BrokerEpoch,
}

#[derive(Debug)]
struct Blocks {
    /// What is left of the one in use.
    current: ProducerIdsBlock,
    reserve: Option<ProducerIdsBlock>,
}

/// Between two attempts to get a block.
const RETRY: Duration = Duration::from_secs(1);

/// Why there is no producer id.
#[derive(Debug, thiserror::Error)]
pub enum NoProducerId {
    #[error(transparent)]
    Controller(#[from] ControllerError),
    #[error(transparent)]
    Refused(ApiError),
}

impl ProducerIds {
    pub fn new(broker_id: i32, controller: ControllerHandle, epoch: BrokerEpoch) -> Self {
        let current = ProducerIdsBlock { first: 0, len: 0 };
        let blocks = Mutex::new(Blocks { current, reserve: None });
        Self { broker_id, controller, blocks, taken: Notify::new(), epoch }
    }

    /// The next id. Waits for the controller only where the reserve is used up too.
    pub async fn next(&self) -> Result<i64, NoProducerId> {
        let mut blocks = self.blocks.lock().await;
        if blocks.current.len == 0 {
            blocks.current = match blocks.reserve.take() {
                Some(block) => block,
                None => self.allocate().await?,
            };
            self.taken.notify_one();
        }
        let id = blocks.current.first;
        blocks.current.first += 1;
        blocks.current.len -= 1;
        Ok(id)
    }

    /// Fills the reserve whenever it was taken, until the controller stops.
    pub async fn keep_reserve(&self) {
        loop {
            if self.blocks.lock().await.reserve.is_none() {
                match self.allocate().await {
                    Ok(block) => self.blocks.lock().await.reserve = Some(block),
                    Err(NoProducerId::Controller(ControllerError::Stopped(_))) => return,
                    Err(_) => {
                        tokio::time::sleep(RETRY).await;
                        continue;
                    }
                }
            }
            self.taken.notified().await;
        }
    }

    async fn allocate(&self) -> Result<ProducerIdsBlock, NoProducerId> {
        let (broker_id, broker_epoch) = (self.broker_id, self.epoch.get());
        let command = Command::AllocateProducerIds { broker_id, broker_epoch };
        match self.controller.submit(command).await? {
            Outcome::AllocateProducerIds(block) => block.map_err(NoProducerId::Refused),
            other => {
                let why = format!("the outcome does not match the command: {other:?}");
                Err(ControllerError::Internal(why).into())
            }
        }
    }
}
