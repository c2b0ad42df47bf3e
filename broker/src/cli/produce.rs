//! `barnabas produce`: writes its input to a topic. It succeeds only if every record was acknowledged.

pub(super) mod batches;
pub(super) mod input;
pub(super) mod pace;
mod parse;
mod schemas;
mod target;

use std::io::{self, IsTerminal as _};
use std::path::PathBuf;

use broker_client::cluster::Cluster;
use broker_client::producer::{Acks, ProducerConfig, ProducerRecord};
use clap::Args;

use self::batches::BatchArgs;
use self::input::{Block, Input};
use self::pace::Pace;
use self::parse::Parser;
use self::schemas::{Part, Schemas};
use self::target::Target;
use super::failure::{Failure, Kind};
use super::output::complain;
use super::session::ClusterArgs;
use super::zone::now_ms;

const EXAMPLES: &str = "Examples:\n  echo 'Dear Mr. Land Surveyor' | barnabas produce letters\n      Produce one \
     record per line.\n  barnabas produce letters --key-separator : letters.txt\n      Split \
     lines such as Klamm:Dear Mr. Land Surveyor into a key and a value.\n  barnabas produce \
     pictures --whole castle.png village.png\n      Produce one record per file.\n  barnabas \
     consume letters -o json | barnabas produce copies --from-json\n      Copy records with their \
     keys, headers and timestamps, byte for byte.\n  echo '{\"to\":\"K.\"}' | barnabas produce \
     letters --registry http://localhost:8081\n      Encode with the topic's latest registered \
     schema. With --from-json, a line can select another schema by ID,\n      in the format that \
     consume prints: {\"value\":{\"to\":\"K.\"},\"value_schema\":7}";

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct ProduceArgs {
    /// The topic to produce to.
    topic: String,
    /// Files to read [default: stdin].
    files: Vec<PathBuf>,
    /// Produce each file, or all of stdin, as a single record.
    #[arg(long)]
    whole: bool,
    /// Parse lines as JSON in the format of consume -o json: a value, and optionally key, headers and timestamp.
    #[arg(long, conflicts_with_all = ["whole", "key", "key_separator", "header", "empty_as_null"])]
    from_json: bool,
    /// The key for all records.
    #[arg(short, long, conflicts_with = "key_separator")]
    key: Option<String>,
    /// Split each line into key and value at this separator. A line without it is an error.
    #[arg(short = 'K', long, value_name = "TEXT", conflicts_with = "whole")]
    key_separator: Option<String>,
    /// A header for all records. May be repeated.
    #[arg(short = 'H', long, value_name = "NAME=VALUE", value_parser = parse::header)]
    header: Vec<(String, String)>,
    /// Send empty keys and values as null, so that the line KEY: produces a tombstone for KEY.
    #[arg(short = 'Z', long)]
    empty_as_null: bool,
    /// Schema registry URL. Lines are JSON and are encoded (Avro, JSON Schema or Protobuf) with the latest schema of
    /// the subject TOPIC-value, and keys with that of TOPIC-key if it exists.
    #[arg(long, value_name = "URL")]
    registry: Option<String>,
    /// Write to this partition [default: chosen by key, like Kafka's clients].
    #[arg(short, long, value_name = "N")]
    partition: Option<i32>,
    /// Write each record to the partition given in its JSON.
    #[arg(long, requires = "from_json", conflicts_with = "partition")]
    same_partitions: bool,
    #[command(flatten)]
    batches: BatchArgs,
    /// Maximum records per second.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    rate: Option<u32>,
    #[command(flatten)]
    cluster: ClusterArgs,
}

impl ProduceArgs {
    pub(super) fn run(&self) -> Result<(), Failure> {
        let parser = Parser::new(self).map_err(Failure::usage)?;
        self.cluster.run_beside(async |cluster| {
            let config = self.batches.config(self.cluster.patience());
            self.produce(&cluster, config, &parser).await
        })
    }

    async fn produce(
        &self,
        cluster: &Cluster,
        config: ProducerConfig,
        parser: &Parser,
    ) -> Result<(), Failure> {
        let mut target = Target::find(cluster, &self.topic, config).await?;
        let (is_dialogue, is_seen) =
            (self.files.is_empty() && io::stdin().is_terminal(), io::stderr().is_terminal());
        if is_dialogue {
            let record = if self.whole {
                "the whole input becomes one record"
            } else {
                "each line becomes a record"
            };
            complain(&format!("{record}; press Ctrl-D to finish"));
        }
        let mut input = Input::open(self.files.clone(), self.whole);
        let sent = self.send_all(&mut target, &mut input, parser).await;
        // Flush even after an error, so that the earlier records are written.
        let (count, finished) = target.finish().await;
        let done = if config.acks == Acks::Nobody { "sent" } else { "written" };
        let done =
            if count == 1 { format!("1 record {done}") } else { format!("{count} records {done}") };
        match sent.and(finished) {
            Ok(()) => {
                if is_seen {
                    complain(&format!("{done} to {}", self.topic));
                }
                Ok(())
            }
            Err(failure) if failure.kind == Kind::Failed => {
                let message = format!("{} ({done})", failure.message);
                Err(Failure { message, ..failure })
            }
            Err(other) => Err(other),
        }
    }

    async fn send_all(
        &self,
        target: &mut Target<'_>,
        input: &mut Input,
        parser: &Parser,
    ) -> Result<(), Failure> {
        let mut pace = self.rate.map(Pace::new);
        let mut schemas = Schemas::new(self.registry.as_deref(), &self.topic);
        let mut line = 0;
        loop {
            let block = tokio::select! {
                block = input.next() => block,
                error = target.failure() => return Err(error.into()),
            };
            let Some(block) = block else { return Ok(()) };
            let Block { file, is_first, bytes } = block?;
            line = if is_first { 0 } else { line };
            let now = now_ms();
            for record in parser.records(&bytes, self.whole) {
                line += 1;
                let wrong = |why| {
                    let file = file.as_ref().map(|file| format!("{}, ", file.display()));
                    Failure::new(format!("{}line {line}: {why}", file.unwrap_or_default()))
                };
                let mut said = record.map_err(wrong)?;
                let key = schemas.write(Part::Key, said.key.take()).map_err(wrong)?;
                let value = schemas.write(Part::Value, said.value.take()).map_err(wrong)?;
                if let Some(pace) = &mut pace {
                    pace.wait().await;
                }
                let headers = said.headers();
                let record = ProducerRecord {
                    partition: self.partition.or(said.partition),
                    timestamp_ms: said.timestamp_ms.unwrap_or(now),
                    key: key.as_deref(),
                    value: value.as_deref(),
                    headers: &headers,
                };
                target.producer().await?.send(&record).await?;
            }
        }
    }
}
