//! Reads the schedule partition or its target, with the timestamps and headers that the ledger does not keep.

use protocol_codec::ErrorCode;
use protocol_codec::records::{RecordView, split_batches};

use super::history::Fetched;
use crate::kernel::MachineId;
use crate::run::client::{Client, succeeded};
use crate::run::topics::PartitionId;
use crate::run::workloads::consumer;
use crate::run::workloads::records::{consume, identify};
use crate::run::world::World;

pub(super) struct Reader {
    world: &'static World,
    client: Client,
    pub(super) partition: PartitionId,
    position: i64,
    high_watermark: i64,
}

impl Reader {
    pub(super) fn new(world: &'static World, partition: PartitionId) -> Self {
        Self { world, client: Client::new(3_000), partition, position: 0, high_watermark: i64::MAX }
    }

    /// Returns the next committed records.
    pub(super) async fn poll(&mut self, broker: MachineId) -> Result<Vec<Fetched>, String> {
        let id = self.partition;
        let request = consumer::request([(self.partition, self.position)]);
        let response = self.client.call(broker, consumer::VERSION, &request).await?;
        succeeded("Fetch", response.error_code)?;
        let data = &response.responses[0].partitions[0];
        if data.error_code == ErrorCode::OffsetOutOfRange.code() {
            self.position = 0;
        }
        succeeded(&format!("a fetch of {id} from broker {broker}"), data.error_code)?;
        self.high_watermark = data.high_watermark;
        let visible =
            consume(&mut self.world.ledger.borrow_mut(), (id, broker), &mut self.position, data);
        let bytes = data.records.as_ref().and_then(|records| records.in_memory()).cloned();
        let mut fetched = Vec::new();
        for batch in split_batches(bytes.unwrap_or_default()).map_while(Result::ok) {
            let view = batch.view();
            let timestamp_ms = batch.header().max_timestamp;
            for record in view.records().expect("the batch is not compressed") {
                let record = record.expect("a broker returns valid records");
                let id = identify(&record).filter(|id| visible.iter().any(|it| it.1 == *id));
                let origin = number(&record, "barnabas-scheduled-for")
                    .zip(number(&record, "barnabas-origin"));
                fetched.extend(id.map(|id| Fetched { id, timestamp_ms, origin }));
            }
        }
        Ok(fetched)
    }

    /// Returns all committed records of a replica that has no open transaction.
    pub(super) async fn read_all(mut self, broker: MachineId) -> Result<Vec<Fetched>, String> {
        let id = self.partition;
        let mut records = Vec::new();
        self.position =
            consumer::list_offset(&mut self.client, broker, id, consumer::EARLIEST).await?;
        while self.position < self.high_watermark {
            let before = self.position;
            records.extend(self.poll(broker).await?);
            if self.position == before {
                return Err(format!("{id} on broker {broker} returns nothing at offset {before}"));
            }
        }
        Ok(records)
    }
}

/// Returns the number at the end of a header's value.
fn number(record: &RecordView<'_>, key: &str) -> Option<i64> {
    let value = { record.headers }.find(|header| header.key == key.as_bytes())?.value?;
    str::from_utf8(value).ok()?.rsplit('/').next()?.parse().ok()
}
