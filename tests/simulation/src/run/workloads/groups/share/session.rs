//! The share session of one member on one broker. Dropping it closes its connection, which releases its records.

use std::cell::RefCell;
use std::time::Duration;

use protocol_codec::StrBytes;
use protocol_codec::messages::{share_acknowledge, share_fetch};
use protocol_codec::records::split_batches;
use tokio::time::sleep;

use super::deliveries::{Deliveries, Delivery};
use crate::kernel::{self, MachineId};
use crate::run::client::{Client, succeeded};
use crate::run::ledger::Entry;
use crate::run::random::{millis, one_in, pick};
use crate::run::workloads::groups::coordinator::Group;
use crate::run::workloads::records::identify;
use crate::run::world::Phase;

const VERSION: i16 = 2;
const FINAL_EPOCH: i32 = -1;

/// Slightly less than `group.share.record.lock.duration.ms` in the plan, because brokers round the time.
const LOCK_TIME: Duration = Duration::from_millis(2_900);

/// A former leader cannot rejoin the ISR, be elected and load its state within this time.
const REELECTION_TIME: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Ack {
    Accept = 1,
    Release = 2,
    Reject = 3,
    Renew = 4,
}

/// A record that the member holds.
struct Lock {
    delivery: Delivery,
    /// The lock does not expire before this time.
    until: Duration,
    ack: Ack,
}

pub(super) struct Session {
    group: &'static Group,
    deliveries: &'static RefCell<Deliveries>,
    member_id: StrBytes,
    broker: MachineId,
    client: Client,
    epoch: i32,
    partitions: Vec<i32>,
}

impl Session {
    pub(super) fn new(
        group: &'static Group,
        deliveries: &'static RefCell<Deliveries>,
        member_id: StrBytes,
        broker: MachineId,
    ) -> Self {
        let client = Client::new(4_000);
        Self { group, deliveries, member_id, broker, client, epoch: 0, partitions: Vec::new() }
    }

    /// Fetches and processes records. The session is unusable after an error.
    pub(super) async fn poll(&mut self, partitions: Vec<i32>) -> Result<(), String> {
        if self.epoch == 0 {
            // This acquires nothing, so attempts to reach a stopped broker do not count as possible deliveries.
            self.fetch(partitions.clone(), 0).await?;
        }
        let world = self.group.world;
        let misbehaves = |rarity| world.is_before(Phase::Recovery) && one_in(rarity);
        let mut locks = self.fetch(partitions, if misbehaves(4) { 2 } else { 100 }).await?;
        if let Some(lock) = locks.first().filter(|it| it.delivery.count == 1 && misbehaves(8)) {
            _ = self.intrude(lock).await;
        }
        locks.retain(|_| !misbehaves(20));
        while !locks.is_empty() {
            if misbehaves(3) {
                sleep(millis(0..=pick(&[1_500, 4_000]))).await;
            }
            let renews = misbehaves(6);
            for lock in &mut locks {
                let is_poison = lock.delivery.offset % 16 == 5 && world.is_before(Phase::Recovery);
                lock.ack = if renews {
                    Ack::Renew
                } else if is_poison || misbehaves(8) {
                    Ack::Release
                } else if misbehaves(12) {
                    Ack::Reject
                } else {
                    Ack::Accept
                };
            }
            self.acknowledge(&mut locks).await?;
            locks.retain(|lock| lock.ack == Ack::Renew);
        }
        Ok(())
    }

    /// Renews `lock` as another member, in or out of the order of its session. Both must fail.
    async fn intrude(&self, lock: &Lock) -> Result<(), String> {
        let Lock { delivery, until, .. } = *lock;
        let mut other =
            Self::new(self.group, self.deliveries, self.group.new_member_id(), self.broker);
        other.fetch(vec![delivery.partition], 0).await?;
        let skips_epoch = one_in(3);
        other.epoch += i32::from(skips_epoch);
        let response = other.send_acks(&[Lock { ack: Ack::Renew, ..*lock }]).await?;
        if skips_epoch {
            self.group.verify(Err(format!("a share session skips an epoch: {response:?}")));
        }
        let deliveries = self.deliveries.borrow();
        let history = &deliveries.records[&(delivery.partition, delivery.offset)];
        // An acknowledgement below the start offset always succeeds.
        if response.responses[0].partitions[0].error_code == 0
            && kernel::now() < until
            && !deliveries.may_be_finished(delivery.partition, history, Duration::MAX)
        {
            self.group.verify(Err(format!("another member renews the lock of {delivery:?}")));
        }
        Ok(())
    }

    pub(super) async fn close(mut self) {
        self.epoch = FINAL_EPOCH;
        _ = self.acknowledge(&mut []).await;
    }

    async fn fetch(&mut self, indexes: Vec<i32>, max_records: i32) -> Result<Vec<Lock>, String> {
        let topic_id = self.group.topic_id;
        let requested = kernel::now();
        let mut forgotten = std::mem::replace(&mut self.partitions, indexes);
        forgotten.retain(|index| !self.partitions.contains(index));
        let partition = |index: &i32| share_fetch::FetchPartition {
            partition_index: *index,
            ..Default::default()
        };
        let partitions = self.partitions.iter().map(partition).collect();
        let request = share_fetch::Request {
            group_id: Some(self.group.id.into()),
            member_id: Some(self.member_id.clone()),
            share_session_epoch: self.epoch,
            max_wait_ms: 500,
            min_bytes: pick(&[1, 1, 200]),
            max_bytes: 1 << 20,
            max_records,
            batch_size: pick(&[2, 100]),
            share_acquire_mode: pick(&[0, 1]),
            is_renew_ack: false,
            topics: vec![share_fetch::FetchTopic { topic_id, partitions }],
            forgotten_topics_data: vec![share_fetch::ForgottenTopic {
                topic_id,
                partitions: forgotten,
            }],
        };
        let response = self.client.call(self.broker, VERSION, &request).await;
        if response.is_err() && max_records > 0 {
            self.deliveries.borrow_mut().lose_fetch(&self.partitions);
        }
        self.advance("ShareFetch", response.as_ref().map(|it| it.error_code))?;
        // The offsets of a closing group are reset, which delivers all records again.
        let topics = response?.responses.into_iter().filter(|_| !self.group.is_closing.get());
        let partitions = topics.flat_map(|topic| topic.partitions);
        Ok(partitions.flat_map(|data| self.receive(&data, requested)).collect())
    }

    /// Advances the epoch, and fails unless the broker has accepted the request for this session.
    fn advance(&mut self, operation: &str, code: Result<i16, &String>) -> Result<(), String> {
        self.epoch += 1;
        let result = code.map_err(String::clone).and_then(|code| succeeded(operation, code));
        tracing::debug!(broker = self.broker, "{operation} of {}: {result:?}", self.member_id);
        result
    }

    /// Checks the acquired records against the ledger and their earlier deliveries.
    fn receive(&self, data: &share_fetch::PartitionData, requested: Duration) -> Vec<Lock> {
        let group = self.group;
        let broker = self.broker;
        let partition = data.partition_index;
        let id = group.partition(partition);
        let acquired = &data.acquired_records;
        tracing::debug!(error = data.error_code, "{} has {acquired:?} of {id}", self.member_id);
        let bytes = data.records.as_ref().and_then(|records| records.in_memory()).cloned();
        let mut deliveries = self.deliveries.borrow_mut();
        let mut locks = Vec::new();
        for batch in split_batches(bytes.unwrap_or_default()).map_while(Result::ok) {
            let view = batch.view();
            for record in view.records().expect("the batch is not compressed") {
                let record = record.expect("a broker returns valid records");
                let offset = batch.header().base_offset + i64::from(record.offset_delta);
                let range =
                    acquired.iter().find(|it| (it.first_offset..=it.last_offset).contains(&offset));
                let key = record.key;
                let (Some(range), Some(record)) = (range, identify(&record)) else { continue };
                let count = range.delivery_count;
                let received = kernel::now();
                let delivery = Delivery { partition, offset, count, broker, requested, received };
                group.verify(deliveries.deliver(delivery, key));
                locks.push(Lock { delivery, until: requested + LOCK_TIME, ack: Ack::Accept });

                let mut ledger = group.world.ledger.borrow_mut();
                ledger.commit(id, offset, Entry::Record(record), broker);
                if deliveries.is_read_committed
                    && let Some(transaction) = ledger.records[record].transaction
                {
                    ledger.decide(transaction, true, format_args!("{delivery:?}"));
                }
            }
        }
        let expected: i64 = acquired.iter().map(|it| it.last_offset - it.first_offset + 1).sum();
        if locks.len() as i64 != expected {
            group.verify(Err(format!("{acquired:?} of {id} has only {} records", locks.len())));
        }
        locks
    }

    async fn send_acks(&mut self, locks: &[Lock]) -> Result<share_acknowledge::Response, String> {
        let batch = |lock: &Lock| share_acknowledge::AcknowledgementBatch {
            first_offset: lock.delivery.offset,
            last_offset: lock.delivery.offset,
            acknowledge_types: vec![lock.ack as i8],
        };
        let partition = |locks: &[Lock]| share_acknowledge::AcknowledgePartition {
            partition_index: locks[0].delivery.partition,
            acknowledgement_batches: locks.iter().map(batch).collect(),
        };
        let by_partition = locks.chunk_by(|a, b| a.delivery.partition == b.delivery.partition);
        let topic_id = self.group.topic_id;
        let partitions = by_partition.map(partition).collect();
        let request = share_acknowledge::Request {
            group_id: Some(self.group.id.into()),
            member_id: Some(self.member_id.clone()),
            share_session_epoch: self.epoch,
            is_renew_ack: locks.iter().any(|lock| lock.ack == Ack::Renew),
            topics: vec![share_acknowledge::AcknowledgeTopic { topic_id, partitions }],
        };
        let response = self.client.call(self.broker, VERSION, &request).await;
        self.advance("ShareAcknowledge", response.as_ref().map(|it| it.error_code))?;
        response
    }

    async fn acknowledge(&mut self, locks: &mut [Lock]) -> Result<(), String> {
        for lock in locks.iter().filter(|lock| matches!(lock.ack, Ack::Accept | Ack::Reject)) {
            self.deliveries
                .borrow_mut()
                .history(&lock.delivery)
                .completing
                .get_or_insert(kernel::now());
        }
        let sent = kernel::now();
        let response = self.send_acks(locks).await?;
        for data in response.responses.into_iter().flat_map(|topic| topic.partitions) {
            for lock in locks.iter_mut().filter(|it| it.delivery.partition == data.partition_index)
            {
                self.group.verify(self.apply(lock, sent, data.error_code));
            }
        }
        Ok(())
    }

    /// Applies the result of an acknowledgement that was sent at `sent`.
    fn apply(&self, lock: &mut Lock, sent: Duration, error: i16) -> Result<(), String> {
        let mut deliveries = self.deliveries.borrow_mut();
        let now = kernel::now();
        let Lock { delivery, until, ack } = *lock;
        tracing::debug!(error, "{ack:?} of plain-{}@{}", delivery.partition, delivery.offset);
        deliveries.check_exclusive(&delivery, sent.min(until))?;
        // If an expired lock has archived the record, an acknowledgement succeeds without a write.
        if error != 0 || now >= until {
            return Ok(());
        }
        if ack == Ack::Renew {
            lock.until = sent + LOCK_TIME;
            return Ok(());
        }
        if ack != Ack::Release {
            deliveries.history(&delivery).completed.get_or_insert((now, self.broker));
        }
        // The share coordinator has accepted the broker's write, so the delivery did not come from a former leader.
        if now < delivery.requested + REELECTION_TIME {
            deliveries.check_incomplete(&delivery)?;
            deliveries.check_counted(&delivery)?;
            deliveries.check_not_overtaken(&delivery, |_| true)?;
        }
        if ack == Ack::Release {
            deliveries.history(&delivery).released = Some((now, delivery.count));
        }
        Ok(())
    }
}
