//! Writes a log with many kinds of transactions to a real Kafka.

use protocol_codec::messages::list_offsets;
use protocol_codec::records::BatchBuilder;
use protocol_codec::{ErrorCode, Uuid};
use tests::client::Client;
use tests::coordinator::{eventually, retry_transient};
use tests::topics::create_topic;
use tests::transactions::{self, produce_request};

/// The timestamps to look up. They span the timestamps of all records.
pub(super) const TIMES: [i64; 5] =
    [0, 1_000_000_000_000, 1_000_000_000_004, 1_000_000_000_030, i64::MAX];
const FIRST_TIME: i64 = 1_000_000_000_000;
const NONE: i16 = ErrorCode::None.code();
/// Four records of this size fill a segment.
const LARGE: usize = 300_000;

/// The transaction protocol version of a producer.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum TxnProtocol {
    /// The producer adds partitions itself and keeps one epoch for all transactions.
    V1,
    /// The leader adds partitions, and each transaction has its own epoch (KIP-890).
    V2,
}

/// One transactional producer.
pub(super) struct Producer {
    protocol: TxnProtocol,
    inner: transactions::Producer,
}

/// A connection to Kafka and the topic that is written to.
pub(super) struct Transactions {
    client: Client,
    topic: &'static str,
    topic_id: Uuid,
    time: i64,
}

/// Appends a non-transactional record.
pub(super) fn plain(client: &mut Client, topic: &str) {
    let records = records(FIRST_TIME, &[5]);
    let response = client.call(11, &produce_request(BatchBuilder::new(), (topic, &[0]), &records));
    assert_eq!(response.responses[0].partition_responses[0].error_code, NONE);
}

/// Builds records of these sizes whose timestamps are out of order.
fn records(time: i64, sizes: &[usize]) -> Vec<(i64, Vec<u8>)> {
    let first = sizes.iter().take(1).map(|size| (time + 2, vec![b'v'; *size]));
    first.chain(sizes.iter().skip(1).map(|size| (time, vec![b'v'; *size]))).collect()
}

impl Transactions {
    pub(super) fn new(bootstrap: &str, topic: &'static str) -> Self {
        let mut client = Client::connect(bootstrap);
        let topic_id = create_topic(&mut client, topic, 1, &[]).topic_id;
        let mut transactions = Self { client, topic, topic_id, time: FIRST_TIME };
        let served = eventually(|| transactions.end());
        assert_eq!(served, Some(0));
        transactions
    }

    pub(super) fn topic_id(&self) -> Uuid {
        self.topic_id
    }

    /// Returns the log end offset, or `None` if the partition is not served yet.
    fn end(&mut self) -> Option<i64> {
        let response = self.client.call(5, &super::list_offsets(-1, 0));
        let partition: &list_offsets::ListOffsetsPartitionResponse =
            &response.topics[0].partitions[0];
        (partition.error_code == NONE).then_some(partition.offset)
    }

    fn producer(&mut self, id: &str, protocol: TxnProtocol) -> Producer {
        Producer { protocol, inner: transactions::Producer::start(&mut self.client, id) }
    }

    /// Adds the partition to the transaction if the protocol requires it.
    fn add_partition(&mut self, producer: &Producer) {
        if producer.protocol == TxnProtocol::V1 {
            let add = || producer.inner.add_partition(&mut self.client, 3, self.topic);
            assert_eq!(retry_transient(add), NONE);
        }
    }

    /// Appends one batch of the producer's transaction.
    fn write(&mut self, producer: &mut Producer, sizes: &[usize]) {
        let version = if producer.protocol == TxnProtocol::V2 { 12 } else { 11 };
        let records = records(self.time, sizes);
        let append = || producer.inner.append(&mut self.client, version, self.topic, &records);
        assert_eq!(retry_transient(append), NONE);
        self.time += 4;
    }

    /// Ends the transaction and waits for its marker.
    fn end_transaction(&mut self, producer: &mut Producer, committed: bool) {
        let before = self.end();
        let version = if producer.protocol == TxnProtocol::V2 { 5 } else { 3 };
        assert_eq!(producer.inner.end(&mut self.client, version, committed), NONE);
        let ended = eventually(|| (self.end() > before).then_some(()));
        assert!(ended.is_some(), "the marker was never written");
    }
}

/// Writes committed, aborted and open transactions across several segments.
pub(super) fn write(transactions: &mut Transactions) {
    let topic = transactions.topic;
    plain(&mut transactions.client, topic);
    let mut one = transactions.producer("one", TxnProtocol::V1);
    let mut two = transactions.producer("two", TxnProtocol::V2);
    let mut three = transactions.producer("three", TxnProtocol::V1);
    let mut four = transactions.producer("four", TxnProtocol::V2);

    // Two overlapping transactions, of which the later one ends first.
    transactions.add_partition(&one);
    transactions.write(&mut one, &[10, 20]);
    transactions.write(&mut two, &[LARGE, 10]);
    plain(&mut transactions.client, topic);
    transactions.write(&mut one, &[LARGE]);
    transactions.end_transaction(&mut two, false);
    transactions.end_transaction(&mut one, true);
    // A transaction that is aborted several segments after it started.
    transactions.add_partition(&three);
    transactions.write(&mut three, &[LARGE]);
    for committed in [true, false, true, false] {
        transactions.add_partition(&one);
        transactions.write(&mut one, &[LARGE, 30]);
        transactions.write(&mut two, &[LARGE]);
        transactions.end_transaction(&mut one, committed);
        transactions.end_transaction(&mut two, !committed);
    }
    transactions.end_transaction(&mut three, false);
    plain(&mut transactions.client, topic);
    // A transaction that stays open, followed by others.
    transactions.write(&mut four, &[10, 10]);
    transactions.add_partition(&three);
    transactions.write(&mut three, &[LARGE]);
    transactions.end_transaction(&mut three, false);
    transactions.add_partition(&one);
    transactions.write(&mut one, &[10]);
    transactions.end_transaction(&mut one, true);
    plain(&mut transactions.client, topic);
}
