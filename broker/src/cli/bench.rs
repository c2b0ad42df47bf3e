//! `barnabas bench`: measures produce and consume performance from the client's side.
//!
//! Without a topic argument, it creates a temporary topic and deletes it afterwards, even after an error or Ctrl-C.

mod consume;
mod latency;
mod payload;
mod produce;
mod results;

use std::io::{self, IsTerminal as _, Write as _};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use broker_admin::configs::{self, AlterConfigOp, ConfigTarget};
use broker_admin::topics;
use broker_admin::topics::NewTopic;
use broker_client::cluster::{Cluster, ClusterError};
use clap::{Args, Subcommand};
use controller::image::configs::DELETION_PROTECTION;
use protocol_codec::ErrorCode;
use storage::random_id::random_uuid;
use tokio::time::interval;

use self::consume::ConsumeArgs;
use self::latency::LatencyArgs;
use self::produce::ProduceArgs;
use super::consume::stop::StopSignal;
use super::failure::Failure;
use super::session::{ClusterArgs, OutputArgs};

/// The interval between progress updates.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug, Subcommand)]
pub(super) enum BenchCommand {
    /// Measure produce throughput and latency, at full speed or at a fixed rate.
    ///
    /// Latency is the time from sending a record until its acknowledgement. Without --rate, it is mostly time spent
    /// queued behind other records.
    Produce(ProduceArgs),
    /// Measure consume throughput by reading a topic from start to end.
    Consume(ConsumeArgs),
    /// Measure end-to-end latency from producer to consumer at a fixed rate.
    Latency(LatencyArgs),
}

/// The cluster and topic for a benchmark.
#[derive(Debug, Args)]
pub(super) struct TargetArgs {
    /// An existing topic [default: a temporary topic that is deleted afterwards].
    topic: Option<String>,
    /// Number of partitions of the temporary topic.
    #[arg(short, long, value_name = "N", default_value_t = 1, conflicts_with = "topic",
        value_parser = clap::value_parser!(i32).range(1..))]
    partitions: i32,
    /// Replication factor of the temporary topic [default: the cluster's default.replication.factor].
    #[arg(short, long, value_name = "N", conflicts_with = "topic",
        value_parser = clap::value_parser!(i16).range(1..))]
    replicas: Option<i16>,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    cluster: ClusterArgs,
}

impl BenchCommand {
    pub(super) fn run(&self) -> Result<(), Failure> {
        match self {
            Self::Produce(args) => args.run(),
            Self::Consume(args) => args.run(),
            Self::Latency(args) => args.run(),
        }
    }
}

impl TargetArgs {
    /// Runs `work` on the given topic, or on a temporary one.
    async fn on_topic<T>(
        &self,
        cluster: &Cluster,
        work: impl AsyncFnOnce(&str) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        if let Some(topic) = &self.topic {
            return until_interrupted(work(topic)).await;
        }
        let topic = NewTopic {
            name: format!("barnabas-bench-{}", random_uuid()?),
            partitions: Some(self.partitions),
            replication_factor: self.replicas,
            ..NewTopic::default()
        };
        let _created = topics::create(cluster, &topic, false).await.map_err(|error| {
            if error.code() != Some(ErrorCode::PolicyViolation) {
                return Failure::from(error);
            }
            let advice =
                Some("create a topic that the policy allows, and pass its name".to_owned());
            Failure { advice, ..Failure::from(error) }
        })?;
        let result = until_interrupted(work(&topic.name)).await;
        let deleted = delete_temporary(cluster, &topic.name).await.map_err(|error| {
            let reason = Failure::from(error).message;
            Failure::new(format!("failed to delete topic {}: {reason}", topic.name))
        });
        // An error from the benchmark is more useful than one from the cleanup.
        let done = result?;
        deleted.map(|()| done)
    }
}

/// Deletes the temporary topic, even if the cluster protects topics by default.
async fn delete_temporary(cluster: &Cluster, name: &str) -> Result<(), ClusterError> {
    let error = match topics::delete(cluster, name).await {
        Err(error) if error.code() == Some(ErrorCode::TopicDeletionDisabled) => error,
        result => return result,
    };
    let unprotect = [AlterConfigOp::Set(DELETION_PROTECTION.to_owned(), "false".to_owned())];
    let topic = ConfigTarget::Topic(name.to_owned());
    // Kafka lacks this config, so the first error is the useful one.
    configs::alter(cluster, &topic, &unprotect, false).await.or(Err(error))?;
    topics::delete(cluster, name).await
}

async fn until_interrupted<T>(
    work: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    let mut stop = StopSignal::new(true)?;
    tokio::select! {
        result = work => result,
        () = stop.reached() => Err(Failure::new("interrupted")),
    }
}

/// Counts records for the progress display.
#[derive(Debug)]
struct Progress {
    done: AtomicU64,
    total: Option<u64>,
}

impl Progress {
    fn new(total: Option<u64>) -> Self {
        Self { done: AtomicU64::new(0), total }
    }

    fn add(&self, records: u64) {
        self.done.fetch_add(records, Ordering::Relaxed);
    }

    /// Waits for `work`, printing progress every second if stderr is a terminal.
    async fn watch<T>(&self, work: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
        const CLEAR_LINE: &str = "\r\x1b[K";
        let is_terminal = io::stderr().is_terminal();
        let mut ticker = interval(PROGRESS_INTERVAL);
        let mut before = 0;
        tokio::pin!(work);
        loop {
            tokio::select! {
                result = &mut work => {
                    if is_terminal {
                        write!(io::stderr(), "{CLEAR_LINE}")?;
                    }
                    return result;
                }
                _ = ticker.tick(), if is_terminal => {
                    let done = self.done.load(Ordering::Relaxed);
                    let of = self.total.map(|all| format!(" of {all}")).unwrap_or_default();
                    let now = done - before;
                    write!(io::stderr(), "{CLEAR_LINE}{done}{of} records, {now} in the last second")?;
                    before = done;
                }
            }
        }
    }
}
