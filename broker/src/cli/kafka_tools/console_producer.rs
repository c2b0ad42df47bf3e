//! Emulates `kafka-console-producer`: produces one record per line of stdin, idempotently and with `acks=all` by
//! default.

use std::io::{self, IsTerminal as _};
use std::path::PathBuf;

use broker_client::cluster::Cluster;
use broker_records::producer::{Acks, Producer, ProducerConfig, ProducerRecord};
use clap::Parser;
use protocol_codec::records::Compression;

use super::lines::LineFormat;
use super::nodes::{BootstrapArgs, ClientProperties, DEFAULT_TIMEOUT};
use super::{ToolOptions, print};
use crate::cli::failure::Failure;
use crate::cli::zone::now_ms;
use broker_records::lines::input::{Framing, Input};

/// Produce lines from stdin to a topic (compatible with kafka-console-producer.sh).
#[derive(Debug, Parser)]
pub(super) struct ConsoleProducer {
    #[command(flatten)]
    bootstrap: BootstrapArgs,
    #[arg(long)]
    topic: String,
    /// A reader property, such as parse.key, key.separator, parse.headers or null.marker.
    #[arg(long, alias = "reader-property", value_name = "KEY=VALUE")]
    property: Vec<String>,
    #[arg(long, value_name = "FILE")]
    reader_config: Option<PathBuf>,
    /// Client properties file.
    #[arg(long = "producer.config", alias = "command-config", value_name = "FILE")]
    producer_config: Option<PathBuf>,
    #[arg(long, alias = "command-property", value_name = "KEY=VALUE")]
    producer_property: Vec<String>,
    /// none, gzip, snappy, lz4 or zstd.
    #[arg(long, num_args = 0..=1, default_missing_value = "gzip", value_name = "CODEC")]
    compression_codec: Option<String>,
    /// all, -1, 1 or 0.
    #[arg(long, value_name = "ACKS", allow_hyphen_values = true)]
    request_required_acks: Option<String>,
    /// Ignored: lines are sent immediately, and batched only if they arrive faster than they can be sent.
    #[arg(long)]
    sync: bool,
    /// Ignored, like --sync.
    #[arg(long, value_name = "N")]
    batch_size: Option<u64>,
    /// Ignored, like --sync.
    #[arg(long, value_name = "MS")]
    timeout: Option<u64>,
}

impl ToolOptions for ConsoleProducer {
    fn run(self) -> Result<(), Failure> {
        let properties =
            ClientProperties::read(self.producer_config.as_deref(), &self.producer_property)?;
        let format = ClientProperties::read(self.reader_config.as_deref(), &self.property)?;
        let config = self.config(&properties)?;
        self.bootstrap.run(&properties, async |cluster| {
            self.produce(&cluster, &LineFormat::new(&format), config).await
        })
    }
}

impl ConsoleProducer {
    fn config(&self, properties: &ClientProperties) -> Result<ProducerConfig, Failure> {
        let codec = self.compression_codec.as_deref();
        let compression = match codec.or(properties.get("compression.type")).unwrap_or("none") {
            "none" => Compression::None,
            "gzip" => Compression::Gzip,
            "snappy" => Compression::Snappy,
            "lz4" => Compression::Lz4,
            "zstd" => Compression::Zstd,
            other => return Err(Failure::new(format!("unknown compression codec {other}"))),
        };
        let acks = self.request_required_acks.as_deref().or(properties.get("acks"));
        let acks = match acks.unwrap_or("all") {
            "all" | "-1" => Acks::All,
            // Treat acks=0 as acks=1, so that errors are still reported.
            "1" | "0" => Acks::Leader,
            other => {
                return Err(Failure::new(format!(
                    "invalid acks value {other}; expected all, 1 or 0"
                )));
            }
        };
        Ok(ProducerConfig {
            acks,
            compression,
            compression_level: None,
            delivery_timeout: DEFAULT_TIMEOUT,
        })
    }

    async fn produce(
        &self,
        cluster: &Cluster,
        format: &LineFormat,
        config: ProducerConfig,
    ) -> Result<(), Failure> {
        let mut producer = Producer::open(cluster, &self.topic, config).await?;
        let sent = send_all(&mut producer, format).await;
        // Flush even after an error, so that earlier lines and other partitions are still written.
        let finished = producer.finish().await;
        sent?;
        finished?;
        Ok(())
    }
}

async fn send_all(producer: &mut Producer, format: &LineFormat) -> Result<(), Failure> {
    let is_interactive = io::stdin().is_terminal() && io::stdout().is_terminal();
    let mut input = Input::open(Vec::new(), Framing::Lines);
    let mut line_number = 0_u64;
    loop {
        if is_interactive {
            print(">")?;
        }
        let block = tokio::select! {
            block = input.next() => block,
            error = producer.failure() => return Err(error.into()),
        };
        let Some(block) = block else { return Ok(()) };
        let block = block?;
        for text in block.records() {
            line_number += 1;
            let invalid = |reason| Failure::new(format!("line {line_number}: {reason}"));
            let line = format.read(text).map_err(invalid)?;
            let record = ProducerRecord {
                partition: None,
                timestamp_ms: now_ms(),
                key: line.key,
                value: line.value,
                headers: &line.headers,
            };
            producer.send(&record).await?;
        }
    }
}
