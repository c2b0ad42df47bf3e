//! Emulates `kafka-console-producer`: produces one record per line of stdin, idempotently and with `acks=all` by
//! default.

use std::io::{self, IsTerminal as _};
use std::path::PathBuf;
use std::time::{Duration, Instant};

use broker_client::cluster::Cluster;
use broker_records::producer::{Acks, Producer, ProducerConfig, ProducerLimits, ProducerRecord};
use clap::{Args, Parser};
use protocol_codec::records::Compression;
use tokio::time::timeout;

use super::lines::LineFormat;
use super::nodes::{BootstrapArgs, ClientProperties, DEFAULT_TIMEOUT, Timeouts};
use super::{ToolOptions, print};
use crate::cli::failure::Failure;
use crate::cli::zone::now_ms;
use broker_records::lines::input::{Destination, Framing, Input};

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
    /// Kafka's LineMessageReader.
    #[arg(long, value_name = "CLASS")]
    line_reader: Option<String>,
    #[command(flatten)]
    tuning: TuningArgs,
}

/// The options that control batches, memory, retries and timeouts.
#[derive(Debug, Args)]
struct TuningArgs {
    /// Send each record only after the previous one was acknowledged.
    #[arg(long)]
    sync: bool,
    /// The size limit of a batch.
    #[arg(long, value_name = "BYTES")]
    batch_size: Option<u64>,
    /// Overrides --batch-size.
    #[arg(long, value_name = "BYTES")]
    max_partition_memory_bytes: Option<u64>,
    /// The size limit of the unacknowledged records.
    #[arg(long, value_name = "BYTES")]
    max_memory_bytes: Option<u64>,
    /// How often a batch is sent again [default: for up to a minute].
    #[arg(long, value_name = "N")]
    message_send_max_retries: Option<u64>,
    /// The first delay before a batch is sent again.
    #[arg(long, value_name = "MS")]
    retry_backoff_ms: Option<u64>,
    /// How long the leader waits for the in-sync replicas.
    #[arg(long, value_name = "MS")]
    request_timeout_ms: Option<u64>,
    /// How long to wait for a broker, for the topic and for memory.
    #[arg(long, value_name = "MS")]
    max_block_ms: Option<u64>,
    /// How often to look for added partitions.
    #[arg(long, value_name = "MS")]
    metadata_expiry_ms: Option<u64>,
    /// Has no effect, because no record waits for its batch to fill.
    #[arg(long = "timeout", value_name = "MS")]
    _timeout: Option<u64>,
    /// Has no effect, because the kernel adjusts the size.
    #[arg(long = "socket-buffer-size", value_name = "BYTES", allow_negative_numbers = true)]
    _socket_buffer_size: Option<i64>,
}

/// The result of [`TuningArgs`] and the producer properties that they override.
#[derive(Clone, Copy, Debug)]
struct Tuning {
    limits: ProducerLimits,
    /// `max.block.ms`, if it is set.
    block_max: Option<Duration>,
    /// The limit of the wait for memory. With `--sync`, that is the wait for an acknowledgement, which has its own limit.
    memory_wait_max: Option<Duration>,
    metadata_age_max: Duration,
}

/// The default of `metadata.max.age.ms`.
const METADATA_AGE_MAX: Duration = Duration::from_secs(300);

/// The names of the default reader, before and since Kafka 3.8.
const LINE_READERS: [&str; 2] =
    ["kafka.tools.ConsoleProducer$LineMessageReader", "org.apache.kafka.tools.LineMessageReader"];

impl ToolOptions for ConsoleProducer {
    fn run(self) -> Result<(), Failure> {
        if let Some(class) = self.line_reader.as_deref().filter(|it| !LINE_READERS.contains(it)) {
            return Err(Failure::new(format!(
                "--line-reader {class} is a Java class, which Barnabas cannot load; use \
                 --reader-property for keys and headers, or barnabas produce for JSON and schemas"
            )));
        }
        let properties =
            ClientProperties::read(self.producer_config.as_deref(), &self.producer_property)?;
        let format = ClientProperties::read(self.reader_config.as_deref(), &self.property)?;
        let config = self.config(&properties)?;
        let tuning = self.tuning.resolve(&properties)?;
        let connect_timeout = tuning.block_max.unwrap_or(DEFAULT_TIMEOUT);
        // A short wait for a broker must not shorten the wait for acknowledgements.
        let request_timeout = DEFAULT_TIMEOUT + tuning.limits.replication_timeout;
        let timeouts = Timeouts { connect: connect_timeout, request: request_timeout };
        self.bootstrap.run_within(timeouts, &properties, async |cluster| {
            self.produce(&cluster, &LineFormat::new(&format), config, tuning).await
        })
    }
}

impl TuningArgs {
    fn resolve(&self, properties: &ClientProperties) -> Result<Tuning, Failure> {
        // Larger values are as good as unlimited, and could overflow a deadline.
        let number = |option: Option<u64>, key: &str| {
            let value = match (option, properties.get(key)) {
                (None, Some(text)) => Some(text.parse().map_err(|_| {
                    Failure::new(format!("invalid {key}={text}; expected a non-negative integer"))
                })?),
                _ => option,
            };
            Ok::<_, Failure>(value.map(|value: u64| u32::try_from(value).unwrap_or(u32::MAX)))
        };
        let duration = |ms: u32| Duration::from_millis(ms.into());
        let default = ProducerLimits::default();
        let buffer = number(self.max_memory_bytes, "buffer.memory")?;
        let batch = number(self.max_partition_memory_bytes.or(self.batch_size), "batch.size")?;
        let limits = ProducerLimits {
            buffer_bytes: if self.sync { 1 } else { buffer.unwrap_or(default.buffer_bytes).max(1) },
            batch_bytes: batch.map_or(default.batch_bytes, |bytes| bytes as usize),
            retries: number(self.message_send_max_retries, "retries")?.unwrap_or(default.retries),
            backoff_ms: number(self.retry_backoff_ms, "retry.backoff.ms")?
                .unwrap_or(default.backoff_ms),
            replication_timeout: number(self.request_timeout_ms, "request.timeout.ms")?
                .map_or(default.replication_timeout, duration),
        };
        let block_max = number(self.max_block_ms, "max.block.ms")?.map(duration);
        Ok(Tuning {
            limits,
            block_max,
            memory_wait_max: block_max.filter(|_| !self.sync),
            metadata_age_max: number(self.metadata_expiry_ms, "metadata.max.age.ms")?
                .map_or(METADATA_AGE_MAX, duration),
        })
    }
}

/// Limits the wait for `subject`.
async fn within<T>(
    limit: Option<Duration>,
    subject: &str,
    wait: impl Future<Output = T>,
) -> Result<T, Failure> {
    let Some(limit) = limit else { return Ok(wait.await) };
    timeout(limit, wait).await.map_err(|_| {
        let ms = limit.as_millis();
        Failure::new(format!("{subject} was not available within {ms} ms; raise --max-block-ms"))
    })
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
        tuning: Tuning,
    ) -> Result<(), Failure> {
        let opened =
            within(tuning.block_max, "the topic", Producer::open(cluster, &self.topic, config));
        let mut producer = opened.await??.with_limits(tuning.limits);
        let destination = Destination {
            cluster: cluster.clone(),
            topic: self.topic.clone(),
            compression: config.compression,
        };
        let sent = send_all(&mut producer, destination, format, tuning).await;
        // Flush even after an error, so that earlier lines and other partitions are still written.
        // Their failure comes first, because a user would resume at the line of a later error.
        producer.finish().await?;
        sent
    }
}

async fn send_all(
    producer: &mut Producer,
    destination: Destination,
    format: &LineFormat,
    tuning: Tuning,
) -> Result<(), Failure> {
    let is_interactive = io::stdin().is_terminal() && io::stdout().is_terminal();
    let mut input = Input::open(Vec::new(), Framing::KafkaLines, destination, 1);
    let mut refreshed_at = Instant::now();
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
        if refreshed_at.elapsed() >= tuning.metadata_age_max {
            producer.refresh_partitions().await;
            refreshed_at = Instant::now();
        }
        for (number, text) in block.records() {
            let line = format.read(text).map_err(|reason| block.invalid(number, &reason))?;
            let record = ProducerRecord {
                partition: None,
                timestamp_ms: now_ms(),
                key: line.key,
                value: line.value,
                headers: &line.headers,
            };
            let sent = within(tuning.memory_wait_max, "buffer memory", producer.send(&record));
            sent.await?.map_err(|error| block.unsent(number, error))?;
        }
    }
}
