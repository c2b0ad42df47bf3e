//! `barnabas bench consume`: measures consume throughput.

use broker_client::cluster::Cluster;
use broker_client::consumer::offsets::{Place, find};
use broker_client::consumer::{Consumer, Section};
use broker_client::list_offsets::Isolation;
use broker_client::topic::Topic;
use clap::Args;
use tokio::time::Instant;

use super::figures::Figures;
use super::produce::Load;
use super::{PlaceArgs, Progress};
use crate::cli::failure::Failure;
use crate::cli::produce::batches::BatchArgs;

const EXAMPLES: &str = "Examples:\n  barnabas bench consume letters\n      Read all records that are currently in \
     the topic letters.\n  barnabas bench consume -p 4 -z lz4\n      Write 500,000 compressed \
     records to four partitions, then read them.";

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(in crate::cli) struct ConsumeArgs {
    /// Number of records [default: all of an existing topic, or 500000 for a temporary topic].
    #[arg(short = 'n', long, value_name = "N")]
    records: Option<u64>,
    /// Size in bytes of each record written to the temporary topic.
    #[arg(short, long, value_name = "BYTES", default_value_t = 1000, conflicts_with = "topic")]
    size: u32,
    #[command(flatten)]
    batches: BatchArgs,
    #[command(flatten)]
    place: PlaceArgs,
}

impl ConsumeArgs {
    pub(super) fn run(&self) -> Result<(), Failure> {
        const RECORDS: u64 = 500_000;
        let PlaceArgs { cluster, output, .. } = &self.place;
        let figures = cluster.run_beside(async |cluster| {
            let work = async |topic: &str| {
                if self.place.topic.is_none() {
                    let records = self.records.unwrap_or(RECORDS);
                    let load = Load { records, size: self.size, rate: None };
                    let config = self.batches.config(self.place.cluster.patience());
                    let _written = load.write(&cluster, topic, config).await?;
                }
                self.read(&cluster, topic).await
            };
            self.place.on_topic(&cluster, work).await
        })?;
        output.show(&figures)
    }

    async fn read(&self, cluster: &Cluster, topic: &str) -> Result<Figures, Failure> {
        const ISOLATION: Isolation = Isolation::ReadCommitted;
        let topic = Topic::find(cluster, topic).await?;
        let places = |place| topic.leaders.keys().map(|id| (*id, place)).collect::<Vec<_>>();
        let from = find(cluster, &topic, &places(Place::Start), ISOLATION).await?;
        let until = find(cluster, &topic, &places(Place::End), ISOLATION).await?;
        let section = |(id, from): (&i32, &i64)| {
            (*id, Section { from: *from, until: until.get(id).copied() })
        };
        let sections: Vec<_> = from.iter().map(section).collect();
        let patience = self.place.cluster.patience();
        let progress = Progress::new(self.records);
        let began = Instant::now();
        let mut consumer = Consumer::new(cluster, topic, sections, ISOLATION, patience);
        let wanted = self.records.unwrap_or(u64::MAX);
        let work = async {
            let (mut records, mut bytes) = (0_u64, 0_u64);
            while records < wanted
                && let Some(fetched) = consumer.next().await?
            {
                let before = records;
                for mut reader in fetched.iter().map(|one| one.records()) {
                    while let Some(record) =
                        reader.next_record().map_err(|error| Failure::new(error.to_string()))?
                    {
                        let length =
                            |field: Option<&[u8]>| field.map_or(0, |bytes| bytes.len() as u64);
                        records += 1;
                        bytes += length(record.key) + length(record.value);
                    }
                }
                progress.add(records - before);
            }
            Ok((records, bytes))
        };
        let read = progress.watch(work).await?;
        Ok(Figures::new(read, began.elapsed(), None))
    }
}
