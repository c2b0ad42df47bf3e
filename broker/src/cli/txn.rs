//! `barnabas txn`: inspects transactions and aborts stuck ones.

use broker_admin::topics;
use broker_admin::transactions;
use broker_admin::transactions::{OpenTransaction, Transaction, TransactionListing};
use broker_client::cluster::Cluster;
use clap::{Args, Subcommand};
use node_common::shell;
use storage::TopicPartition;

use super::confirm::ConfirmArgs;
use super::failure::Failure;
use super::partition_selector::{self, PartitionSelector};
use super::session::{ClusterArgs, OutputArgs, Printable};
use super::style::{counted, print_done};
use super::table::{heading, table};
use super::zone::ZoneArgs;

#[derive(Debug, Subcommand)]
pub(super) enum TxnCommand {
    /// List transactional IDs and their states.
    #[command(after_help = "Example:\n  barnabas txn list")]
    List(ListArgs),
    /// Show the current transaction of a transactional ID and its partitions.
    #[command(after_help = "Example:\n  barnabas txn describe payments-1")]
    Describe(DescribeArgs),
    /// List the open transactions that block read_committed consumers.
    ///
    /// A hanging transaction is unknown to its coordinator. Only txn abort --partition can end it.
    #[command(after_help = "Example:\n  barnabas txn open payments")]
    Open(OpenArgs),
    /// Abort a transaction and fence its producer, or abort a hanging transaction in a partition.
    #[command(after_help = ABORT_EXAMPLES)]
    Abort(AbortArgs),
}

const ABORT_EXAMPLES: &str = "Examples:\n  barnabas txn abort payments-1\n      Fence the producer, as if a new one had \
     started with this transactional.id.\n  barnabas txn abort --partition payments:3\n      \
     Abort the hanging transactions in this partition.";

#[derive(Debug, Args)]
pub(super) struct ListArgs {
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    cluster: ClusterArgs,
}

#[derive(Debug, Args)]
pub(super) struct DescribeArgs {
    /// The transactional.id of the producer.
    id: String,
    #[command(flatten)]
    zone: ZoneArgs,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    cluster: ClusterArgs,
}

#[derive(Debug, Args)]
pub(super) struct OpenArgs {
    /// Topics or partitions to check [default: all].
    #[arg(value_name = "TOPIC[:N,N]")]
    topics: Vec<PartitionSelector>,
    #[command(flatten)]
    zone: ZoneArgs,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    cluster: ClusterArgs,
}

#[derive(Debug, Args)]
#[command(group = clap::ArgGroup::new("which").required(true))]
pub(super) struct AbortArgs {
    /// The transactional.id of the producer.
    #[arg(group = "which")]
    id: Option<String>,
    /// Abort the hanging transactions in this partition.
    #[arg(long, group = "which", value_name = "TOPIC:N")]
    partition: Option<PartitionSelector>,
    #[command(flatten)]
    consent: ConfirmArgs,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    cluster: ClusterArgs,
}

/// Open transactions and the time zone for displaying them.
#[derive(Debug, serde::Serialize)]
#[serde(transparent)]
struct OpenTransactions {
    all: Vec<OpenTransaction>,
    #[serde(skip)]
    zone: ZoneArgs,
}

#[derive(Debug, serde::Serialize)]
#[serde(transparent)]
struct TransactionDetails {
    transaction: Transaction,
    #[serde(skip)]
    zone: ZoneArgs,
}

impl TxnCommand {
    pub(super) fn run(self) -> Result<(), Failure> {
        match self {
            Self::List(args) => {
                let listed =
                    args.cluster.run(async |cluster| Ok(transactions::list(&cluster).await?))?;
                args.output.show(&listed)
            }
            Self::Describe(DescribeArgs { id, zone, output, cluster }) => {
                let describe = async |cluster| Ok(transactions::describe(&cluster, &id).await?);
                output.show(&TransactionDetails { transaction: cluster.run(describe)?, zone })
            }
            Self::Open(OpenArgs { topics, zone, output, cluster }) => {
                let all = cluster.run(async |cluster| {
                    let partitions = if topics.is_empty() {
                        all_partitions(&cluster).await?
                    } else {
                        partition_selector::partitions(&cluster, &topics).await?
                    };
                    Ok(transactions::open(&cluster, &partitions).await?)
                })?;
                output.show(&OpenTransactions { all, zone })
            }
            Self::Abort(args) => args.run(),
        }
    }
}

async fn all_partitions(cluster: &Cluster) -> Result<Vec<TopicPartition>, Failure> {
    let topics = topics::list(cluster).await?;
    let names: Vec<&str> = topics.iter().map(|topic| topic.name.as_str()).collect();
    Ok(topics::partitions(cluster, &names).await?)
}

impl AbortArgs {
    fn run(&self) -> Result<(), Failure> {
        self.cluster.run(async |cluster| match (&self.id, &self.partition) {
            (Some(id), _) => self.abort(&cluster, id).await,
            (None, Some(partition)) => self.abort_hanging(&cluster, partition).await,
            (None, None) => Err(Failure::usage("specify a transactional ID or --partition")),
        })
    }

    async fn abort(&self, cluster: &Cluster, id: &str) -> Result<(), Failure> {
        let transaction = transactions::describe(cluster, id).await?;
        let shown = TransactionDetails { transaction, zone: ZoneArgs::default() };
        if self.consent.confirm(
            &shown,
            &self.output,
            "Abort this transaction and fence its producer?",
        )? {
            transactions::abort(cluster, id).await?;
            print_done(&format!("Aborted the transaction of {id} and fenced its producer."));
        }
        Ok(())
    }

    async fn abort_hanging(
        &self,
        cluster: &Cluster,
        chosen: &PartitionSelector,
    ) -> Result<(), Failure> {
        let partitions =
            partition_selector::partitions(cluster, std::slice::from_ref(chosen)).await?;
        let (active, hanging): (Vec<_>, Vec<_>) = transactions::open(cluster, &partitions)
            .await?
            .into_iter()
            .partition(|entry| entry.transactional_id.is_some());
        // Aborting an active transaction in only one partition would break its atomicity.
        if let (Some(entry), []) = (active.first(), &hanging[..]) {
            let id = entry.transactional_id.as_deref().unwrap_or_default();
            return Err(Failure::new(format!(
                "no transaction is hanging in this partition; the open one belongs to {}, so \
                 abort it with barnabas txn abort {}",
                shell::quote(id),
                shell::operand(id)
            )));
        }
        let shown = OpenTransactions { all: hanging, zone: ZoneArgs::default() };
        if shown.all.is_empty() {
            return Err(Failure::new("no transaction is open in this partition"));
        }
        if self.consent.confirm(&shown, &self.output, "Abort these hanging transactions?")? {
            for entry in &shown.all {
                transactions::abort_hanging(cluster, entry).await?;
            }
            print_done(&format!("Aborted {}.", counted(shown.all.len(), "hanging transaction")));
        }
        Ok(())
    }
}

impl Printable for Vec<TransactionListing> {
    fn text(&self) -> String {
        let mut rows = vec![heading(&["TRANSACTIONAL ID", "STATE", "PRODUCER"])];
        rows.extend(self.iter().map(|entry| {
            vec![entry.transactional_id.clone(), entry.state.clone(), entry.producer_id.to_string()]
        }));
        let mut out = String::new();
        table(&mut out, &rows);
        out
    }
}

impl Printable for TransactionDetails {
    fn text(&self) -> String {
        let Transaction { transactional_id, state, started_ms, partitions, .. } = &self.transaction;
        let since = started_ms.map_or("-".to_owned(), |ms| self.zone.show(ms));
        let timeout = format!("{} s", self.transaction.timeout_ms / 1000);
        let producer = self.transaction.producer_id.to_string();
        let mut out = String::new();
        let names = heading(&["TRANSACTIONAL ID", "STATE", "PRODUCER", "SINCE", "TIMEOUT"]);
        let row = vec![transactional_id.clone(), state.clone(), producer, since, timeout];
        table(&mut out, &[names, row]);
        if !partitions.is_empty() {
            out.push('\n');
            let mut rows = vec![heading(&["TOPIC", "PARTITIONS"])];
            rows.extend(partitions.iter().map(|(topic, numbers)| {
                let numbers: Vec<String> = numbers.iter().map(ToString::to_string).collect();
                vec![topic.clone(), numbers.join(",")]
            }));
            table(&mut out, &rows);
        }
        out
    }
}

impl Printable for OpenTransactions {
    fn text(&self) -> String {
        let names =
            ["TOPIC", "PARTITION", "FROM OFFSET", "LAST WRITTEN", "PRODUCER", "TRANSACTIONAL ID"];
        let mut rows = vec![heading(&names)];
        rows.extend(self.all.iter().map(|entry| {
            vec![
                entry.topic.clone(),
                entry.partition.to_string(),
                entry.start_offset.to_string(),
                entry.last_written_ms.map_or("-".to_owned(), |ms| self.zone.show(ms)),
                entry.producer_id.to_string(),
                entry.transactional_id.clone().unwrap_or_else(|| "(hanging)".to_owned()),
            ]
        }));
        let mut out = String::new();
        table(&mut out, &rows);
        out
    }
}
