//! `barnabas consume`: prints a range of a topic's records.
//!
//! Without `--group`, it sends no group requests, so Read permission on the topic is sufficient.

pub(super) mod delivery;
pub(super) mod fetch_loop;
mod format;
mod group_member;
pub(super) mod kafka_format;
mod position;
pub(super) mod printer;
pub(super) mod stop;

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use broker_client::admin::topics;
use broker_client::cluster::{Cluster, ClusterError};
use broker_client::consumer::offsets::find;
use broker_client::consumer::{Consumer, FetchRange};
use broker_client::list_offsets::{Isolation, Position};
use broker_client::topic::Topic;
use clap::{Args, ValueEnum};
use protocol_codec::ErrorCode;
use regex::bytes::Regex;
use tokio::time::{sleep, timeout};

use self::delivery::{DRAIN_TIMEOUT, StdoutWriter};
use self::fetch_loop::{FetchLoop, OutageReport, Until};
use self::format::RecordFormat;
use self::printer::Printer;
use self::stop::StopSignal;
use super::failure::Failure;
use super::session::ClusterArgs;
use super::zone::{ZoneArgs, now_ms};

const EXAMPLES: &str = "Examples:\n  barnabas consume letters\n      Print all existing records, one value per \
     line.\n  barnabas consume letters --from end\n      Print new records as they arrive.\n  \
     barnabas consume letters --from -10m --grep Klamm -o json\n      Print the records of the \
     last ten minutes that contain Klamm, with all their fields.\n  barnabas consume letters \
     --format '%p@%o %D %k: %v\\n'\n      Use a custom format: %t topic, %p partition, %o offset, \
     %k key, %v value, %h headers, %T timestamp in ms,\n      %D date and time, %K and %V sizes \
     in bytes, %% a percent sign, and the escapes \\n, \\t and \\xNN.\n  barnabas consume \
     letters.DLT -o json | barnabas produce letters --from-json\n      Copy records to another \
     topic, byte for byte.";

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct ConsumeArgs {
    /// The topic to consume.
    topic: String,
    /// Start position: start, end, an offset, -10 for the last ten records of each partition, a time such as
    /// 2026-12-17T10:00, or -10m for ten minutes ago. With --group, applies only to partitions without a committed
    /// offset.
    #[arg(
        long,
        alias = "offset",
        value_name = "POSITION",
        default_value = "start",
        allow_hyphen_values = true
    )]
    from: String,
    /// Stop before this position; a time in the future is waited for [default: the current end].
    #[arg(long, value_name = "POSITION", allow_hyphen_values = true, conflicts_with = "follow")]
    until: Option<String>,
    /// Keep waiting for new records until Ctrl-C. Implied by --from end.
    #[arg(short, long)]
    follow: bool,
    /// Only read these partitions.
    #[arg(short, long, value_name = "N", value_delimiter = ',', conflicts_with = "group")]
    partition: Vec<i32>,
    /// Stop after this many records.
    #[arg(short = 'n', long, alias = "max-messages", value_name = "N")]
    count: Option<u64>,
    /// Only print records whose key or value matches this regular expression.
    #[arg(long, value_name = "REGEX")]
    grep: Option<Regex>,
    /// Join this consumer group, sharing partitions with its members and resuming at its committed offsets. To consume
    /// a few records, use -n 5: with | head -5, they are delivered again next time.
    #[arg(short, long)]
    group: Option<String>,
    /// Also print records of open and aborted transactions.
    #[arg(long)]
    uncommitted: bool,
    /// Output format: values as text, values as hex, or whole records as JSON.
    #[arg(short, long, value_enum, value_name = "FORMAT", default_value_t = Output::Text)]
    output: Output,
    /// A kcat-style format string for each record; see the examples.
    #[arg(long, value_name = "PATTERN", value_parser = RecordFormat::pattern)]
    format: Option<RecordFormat>,
    /// Schema registry URL, such as http://user:password@host. Keys and values encoded with Avro, Protobuf or JSON
    /// Schema are printed as JSON.
    #[arg(long, value_name = "URL")]
    registry: Option<String>,
    #[command(flatten)]
    zone: ZoneArgs,
    #[command(flatten)]
    cluster: ClusterArgs,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Output {
    Text,
    Hex,
    /// One object per line, which produce --from-json accepts.
    Json,
}

/// The parsed options that determine which records are read.
#[derive(Clone, Copy, Debug)]
pub(super) struct ReadRange {
    pub(super) from: Position,
    pub(super) until: Until,
    pub(super) isolation: Isolation,
    pub(super) timeout: Duration,
}

/// The topic, partitions and group to read with.
#[derive(Clone, Copy, Debug)]
pub(super) struct TopicReader<'a> {
    pub(super) topic: &'a str,
    /// Empty selects all partitions. Unused with a group, which assigns them.
    pub(super) partitions: &'a [i32],
    pub(super) group: Option<&'a str>,
    pub(super) range: ReadRange,
}

impl ConsumeArgs {
    pub(super) fn run(&self) -> Result<(), Failure> {
        let range = self.range(now_ms()).map_err(Failure::usage)?;
        let mut printer = Printer::new(self)?;
        self.cluster.run_threaded(async |cluster| {
            // A group member must handle signals so that it can leave the group.
            let (stop, delivery) = match self.group {
                Some(_) => (StopSignal::new(true)?, StdoutWriter::non_blocking()),
                None => (StopSignal::new(false)?, StdoutWriter::blocking()),
            };
            let reader = TopicReader {
                topic: &self.topic,
                partitions: &self.partition,
                group: self.group.as_deref(),
                range,
            };
            reader.read(&cluster, (&mut printer, &delivery), stop).await
        })
    }

    fn range(&self, now_ms: i64) -> Result<ReadRange, String> {
        let parse = |text: &String| position::parse(text, &self.zone, now_ms);
        let from = parse(&self.from)?;
        let until = match self.until.as_ref().map(parse).transpose()? {
            Some(Position::Time(time)) if time > now_ms => Until::Later(time),
            Some(spec) => Until::Position(spec),
            None if self.follow || from == Position::End => Until::Never,
            None => Until::Position(Position::End),
        };
        let isolation =
            if self.uncommitted { Isolation::ReadUncommitted } else { Isolation::ReadCommitted };
        Ok(ReadRange { from, until, isolation, timeout: self.cluster.timeout() })
    }
}

impl TopicReader<'_> {
    /// Reads until the end of the range or until `stop`.
    pub(super) async fn read(
        &self,
        cluster: &Cluster,
        (printer, delivery): (&mut Printer, &StdoutWriter),
        mut stop: StopSignal,
    ) -> Result<(), Failure> {
        let Self { topic, partitions, group, range } = *self;
        if let Some(group) = group {
            let output = (printer, delivery);
            return group_member::consume(cluster, (group, topic), range, output, stop).await;
        }
        let open = || async {
            let topic = Topic::find(cluster, topic).await?;
            let chosen = match partitions {
                [] => topic.leaders.keys().copied().collect(),
                named => named.to_vec(),
            };
            let from = chosen.into_iter().map(|partition| (partition, range.from));
            let sections = range.sections(cluster, &topic, &Vec::from_iter(from)).await?;
            let consumer = Consumer::new(cluster, topic, sections, range.isolation, range.timeout);
            let follows_new_partitions = partitions.is_empty() && range.until.is_following();
            Ok(if follows_new_partitions { consumer.with_new_partitions() } else { consumer })
        };
        let consumer = match cluster.retry(open).await {
            Ok(consumer) => consumer,
            Err(error) => return Err(startup_failure(cluster, topic, error).await),
        };
        let reading = FetchLoop::new(consumer, (&mut *printer, delivery), range.until);
        tokio::select! {
            printed = reading.print() => printed,
            () = stop.reached() => {
                printer.pause(delivery);
                // Finish a partially written record if stdout is still being read.
                let _ = timeout(DRAIN_TIMEOUT, delivery.write()).await;
                Ok(())
            }
        }
    }
}

/// Converts a startup error, suggesting a similar name for an unknown topic.
async fn startup_failure(cluster: &Cluster, topic: &str, error: ClusterError) -> Failure {
    if error.code() != Some(ErrorCode::UnknownTopicOrPartition) {
        return error.into();
    }
    match topics::with_suggestion(cluster, &[topic], error).await {
        Ok(error) | Err(error) => error.into(),
    }
}

/// The retry backoff while no broker responds.
const RETRY_BACKOFF: Duration = Duration::from_millis(500);

impl ReadRange {
    /// Retries while brokers are unavailable: forever when following, and otherwise until the timeout.
    async fn retry<T, A>(&self, attempt: impl Fn() -> A) -> Result<T, ClusterError>
    where
        A: Future<Output = Result<T, ClusterError>>,
    {
        let started = Instant::now();
        let may_retry = || self.until.is_following() || started.elapsed() < self.timeout;
        let is_retriable = |error: &ClusterError| {
            error.is_transient_or_unknown_topic() && !error.is_unknown_topic()
        };
        let mut outage = OutageReport::Pending;
        loop {
            match attempt().await {
                Err(error) if is_retriable(&error) && may_retry() => {
                    outage = outage.update(Some((&error, started.elapsed())));
                    sleep(RETRY_BACKOFF).await;
                }
                result => return result,
            }
        }
    }

    /// Resolves the offset range to read in each partition.
    async fn sections(
        &self,
        cluster: &Cluster,
        topic: &Topic,
        from: &[(i32, Position)],
    ) -> Result<Vec<(i32, FetchRange)>, ClusterError> {
        let until = match self.until {
            Until::Position(spec) => {
                let specs: Vec<_> = from.iter().map(|(partition, _)| (*partition, spec)).collect();
                find(cluster, topic, &specs, self.isolation).await?
            }
            Until::Never | Until::Later(_) => BTreeMap::new(),
        };
        let from = find(cluster, topic, from, self.isolation).await?;
        let section = |(partition, from): (&i32, &i64)| {
            (*partition, FetchRange { from: *from, until: until.get(partition).copied() })
        };
        Ok(from.iter().map(section).collect())
    }
}
