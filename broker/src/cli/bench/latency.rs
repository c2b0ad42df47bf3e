//! `barnabas bench latency`: measures end-to-end latency from producer to consumer.

use broker_client::cluster::Cluster;
use broker_client::list_offsets::Isolation;
use broker_client::topic::Topic;
use broker_records::consumer::offsets::find;
use broker_records::consumer::{Consumer, FetchRange};
use broker_records::offsets::Position;
use broker_records::producer::{Latencies, Producer, ProducerRecord};
use clap::Args;
use parking_lot::Mutex;
use storage::random_id::random_uuid;
use tokio::time::Instant;

use super::payload::Payload;
use super::results::BenchResults;
use super::{Progress, TargetArgs};
use crate::cli::failure::Failure;
use crate::cli::produce::batches::BatchArgs;
use crate::cli::zone::now_ms;
use broker_records::producer::pace::Pace;

const EXAMPLES: &str = "Examples:\n  barnabas bench latency\n      Send 2,000 records at 500 per second with \
     acks=all.\n  barnabas bench latency letters --acks 1 --json\n      Use an existing topic. \
     The benchmark records remain in it.";

/// Each value starts with the run ID and the record's sequence number.
const MARK_BYTES: u32 = 16;

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(in crate::cli) struct LatencyArgs {
    /// Number of records.
    #[arg(short = 'n', long = "count", value_name = "N", default_value_t = 2000,
        value_parser = clap::value_parser!(u32).range(1..))]
    records: u32,
    /// Size of each record in bytes.
    #[arg(short, long, value_name = "BYTES", default_value_t = 100,
        value_parser = clap::value_parser!(u32).range(i64::from(MARK_BYTES)..))]
    size: u32,
    /// Records per second.
    #[arg(long, value_name = "N", default_value_t = 500,
        value_parser = clap::value_parser!(u32).range(1..))]
    rate: u32,
    #[command(flatten)]
    batches: BatchArgs,
    #[command(flatten)]
    target: TargetArgs,
}

/// One benchmark run. Its ID distinguishes its records from others in the topic.
struct LatencyRun {
    id: [u8; 8],
    /// The send time of each record, by sequence number.
    sent: Mutex<Vec<Instant>>,
    latencies: Latencies,
}

impl LatencyArgs {
    pub(super) fn run(&self) -> Result<(), Failure> {
        let results = self.target.cluster.run_threaded(async |cluster| {
            let work = async |topic: &str| self.measure(&cluster, topic).await;
            self.target.on_topic(&cluster, work).await
        })?;
        self.target.output.show(&results)
    }

    async fn measure(&self, cluster: &Cluster, name: &str) -> Result<BenchResults, Failure> {
        const ISOLATION: Isolation = Isolation::ReadCommitted;
        let timeout = self.target.cluster.timeout();
        let producer = Producer::open(cluster, name, self.batches.config(timeout)).await?;
        let topic = Topic::find(cluster, name).await?;
        let ends: Vec<_> = topic.leaders.keys().map(|id| (*id, Position::End)).collect();
        let ends = find(cluster, &topic, &ends, ISOLATION).await?;
        let sections = ends.iter().map(|(id, end)| (*id, FetchRange { from: *end, until: None }));
        // Use separate connections. Responses are in order, so a waiting fetch would delay the produce it waits for.
        let reader = self.target.cluster.connect().await?;
        let consumer = Consumer::new(&reader, topic, sections, ISOLATION, timeout);
        let run = LatencyRun {
            id: random_uuid()?.as_bytes().as_chunks().0[0],
            sent: Mutex::default(),
            latencies: Latencies::default(),
        };
        let progress = Progress::new(Some(self.records.into()));
        let started = Instant::now();
        let work = async {
            tokio::try_join!(self.write(producer, &run), self.read(consumer, &run, &progress))
        };
        progress.watch(work).await?;
        let written = (self.records.into(), u64::from(self.records) * u64::from(self.size));
        Ok(BenchResults::new(written, started.elapsed(), Some(&run.latencies)))
    }

    async fn write(&self, mut producer: Producer, run: &LatencyRun) -> Result<(), Failure> {
        let mut payload = Payload::new((self.size - MARK_BYTES) as usize);
        let mut pace = Pace::new(self.rate);
        for number in 0..u64::from(self.records) {
            pace.wait().await;
            let value = [&run.id[..], &number.to_be_bytes(), payload.next()].concat();
            run.sent.lock().push(Instant::now());
            let record = ProducerRecord {
                partition: None,
                timestamp_ms: now_ms(),
                key: None,
                value: Some(&value),
                headers: &[],
            };
            producer.send(&record).await?;
        }
        producer.finish().await?;
        Ok(())
    }

    async fn read(
        &self,
        mut consumer: Consumer,
        run: &LatencyRun,
        progress: &Progress,
    ) -> Result<(), Failure> {
        let mut left = self.records;
        let mut last = Instant::now();
        while left > 0 {
            let fetched = consumer.next().await?.unwrap_or_default();
            let now = Instant::now();
            if now - last > self.target.cluster.timeout() {
                return Err(Failure::new(format!(
                    "timed out waiting to consume the remaining {left} records"
                )));
            }
            for mut reader in fetched.iter().map(|(_, partition)| partition.records()) {
                while let Some(record) =
                    reader.next_record().map_err(|error| Failure::new(error.to_string()))?
                {
                    if let Some(sent) = run.sent(record.value.unwrap_or_default()) {
                        run.latencies.record(&[sent], now);
                        progress.add(1);
                        left = left.saturating_sub(1);
                        last = now;
                    }
                }
            }
        }
        Ok(())
    }
}

impl LatencyRun {
    /// Returns the send time of a record, if it belongs to this run.
    fn sent(&self, value: &[u8]) -> Option<Instant> {
        let (number, _) = value.strip_prefix(&self.id)?.split_first_chunk()?;
        self.sent.lock().get(usize::try_from(u64::from_be_bytes(*number)).ok()?).copied()
    }
}
