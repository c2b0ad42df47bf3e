//! `barnabas mirror return` and `barnabas mirror repair`, which copy the records after a cutover between the clusters.

use std::path::PathBuf;

use broker_admin::mirror::transfer::{PartitionReturn, ReturnPlan, Transfer, TransferError};
use broker_admin::schemas::ClusterSource;
use broker_admin::{mirror, schemas};
use broker_client::cluster::{Cluster, Route};
use broker_client::json_api::mirror::TopicState;
use broker_client::properties::{BOOTSTRAP_SERVERS, ClientConfigs};
use clap::Args;
use node_common::internal_topics::SCHEMAS_TOPIC;
use node_common::shell;
use tokio::task::spawn_blocking;

use super::Target;
use super::settings::TopicsArgs;
use crate::cli::confirm::ConfirmArgs;
use crate::cli::failure::Failure;
use crate::cli::output::print_stderr;
use crate::cli::schema::copy::missing_at;
use crate::cli::session::{OutputArgs, client_config};
use crate::cli::style::{counted, join_lines, print_done};

#[derive(Debug, Args)]
pub(in crate::cli) struct TransferArgs {
    /// Brokers of the source cluster [default: bootstrap.servers in --source-config].
    #[arg(long, value_name = "HOST:PORT", required_unless_present = "source_config")]
    source: Option<String>,
    /// A client config file with your credentials for the source cluster.
    #[arg(long, value_name = "FILE")]
    source_config: Option<PathBuf>,
    #[command(flatten)]
    selected: TopicsArgs,
    #[command(flatten)]
    confirm: ConfirmArgs,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    pub(super) target: Target,
}

#[derive(Debug, Args)]
pub(in crate::cli) struct ReturnArgs {
    /// Accept that the source will lack the records and tombstones that this cluster has already deleted.
    #[arg(long)]
    skip_deleted: bool,
    /// The URL of the source's schema registry, which must have all schemas of the built-in registry with the same IDs.
    #[arg(long, value_name = "URL")]
    source_registry: Option<String>,
    /// Confirm that the source's consumers need no schema that only the built-in registry has.
    #[arg(long, conflicts_with = "source_registry")]
    skip_schemas: bool,
    /// Confirm that this group has moved to this cluster, although its topics are not promoted. May be repeated.
    #[arg(long, value_name = "GROUP")]
    moved: Vec<String>,
    #[command(flatten)]
    pub(super) transfer: TransferArgs,
}

impl From<TransferError> for Failure {
    fn from(error: TransferError) -> Self {
        match error {
            TransferError::Cluster(error) => error.into(),
            other => Self::new(other.to_string()),
        }
    }
}

impl TransferArgs {
    /// Connects to the source, and fails if it is another cluster.
    async fn connect(&self, local: &Cluster) -> Result<Transfer<'_>, Failure> {
        let expected = mirror::describe(local, &self.target.name).await?.source_cluster_id;
        let configs = match &self.source_config {
            Some(file) => ClientConfigs::read(file).and_then(ClientConfigs::resolve_references),
            None => Ok(ClientConfigs::default()),
        };
        let mut configs = configs.map_err(Failure::new)?;
        if let Some(servers) = &self.source {
            configs.set(BOOTSTRAP_SERVERS, servers);
        }
        let seeds = configs.seeds().map_err(Failure::new)?;
        let servers = configs.get(BOOTSTRAP_SERVERS).unwrap_or_default();
        let config = client_config(self.target.cluster.timeout());
        let source = Cluster::connect(&seeds, Route::Advertised, config).await;
        let source = source.map_err(|error| {
            let error = TransferError::Source(error);
            Failure::new(format!(
                "{error}; if the source uses TLS or SASL, pass --source-config FILE"
            ))
        })?;
        let actual = source.id().unwrap_or_default();
        if actual != expected {
            return Err(Failure::new(format!(
                "{servers} belongs to cluster {actual}, but the source of the mirror is {expected}; correct --source"
            )));
        }
        Ok(Transfer::new(&self.target.name, local, &source, self.target.cluster.timeout()))
    }

    pub(super) async fn repair(&self, local: &Cluster) -> Result<(), Failure> {
        let transfer = self.connect(local).await?;
        let mut plan = transfer.plan_repair(&self.selected.selection()).await?;
        if plan.is_empty() {
            self.output.show(&plan.partitions())?;
            print_done("The source has no committed records to repair.");
            return Ok(());
        }
        let prompt =
            "Pause the producers of these topics, append the records, and omit the skipped ones?";
        if self.confirm.confirm(&plan.partitions(), &self.output, prompt)? {
            transfer.run_repair(&mut plan).await?;
            let done = plan.partitions();
            let copied: u64 = done.iter().map(|it| it.records).sum();
            let skipped: usize = done.iter().map(|it| it.skipped.len()).sum();
            print_done(&format!("Copied {copied} record(s), and skipped {skipped}."));
        }
        Ok(())
    }
}

impl ReturnArgs {
    /// Fails if a group could skip the records of a rehearsal on the source.
    fn check_groups(&self, plan: &ReturnPlan) -> Result<(), Failure> {
        let groups = plan.unconfirmed_groups.iter().filter(|group| !self.moved.contains(group));
        let options: Vec<_> = groups.map(|group| shell::option("--moved", group)).collect();
        if options.is_empty() {
            return Ok(());
        }
        Err(Failure::new(format!(
            "{} group(s) have consumed topics that are not promoted, so their applications would skip those records on \
             the source if that was a rehearsal; run `barnabas group delete` here for each rehearsed group, and confirm \
             those that have moved: {}",
            options.len(),
            options.join(" ")
        )))
    }

    /// Fails if the records could have schema IDs that the source's registry lacks. It considers the topics of earlier
    /// returns too, so that a repeated command does not succeed without the check.
    async fn check_schemas(&self, local: &Cluster, plan: &ReturnPlan) -> Result<(), Failure> {
        if self.skip_schemas || plan.includes(SCHEMAS_TOPIC) {
            return Ok(());
        }
        let topics = mirror::describe(local, &self.transfer.target.name).await?.topics;
        let is_shared = topics.iter().any(|it| {
            it.topic == SCHEMAS_TOPIC
                && matches!(it.state, TopicState::Mirroring | TopicState::Returned)
        });
        if is_shared || !topics.iter().any(|it| it.state.is_cut_over()) {
            return Ok(());
        }
        match schemas::subjects(local, true).await {
            Ok(subjects) if !subjects.is_empty() => {}
            Err(error) if !schemas::is_disabled(&error) => return Err(error.into()),
            _ => return Ok(()),
        }
        let url = self.source_registry.clone().ok_or_else(|| {
            Failure::new(format!(
                "the records may use schemas that only the built-in registry has, because {SCHEMAS_TOPIC} is not \
                 returned with them; verify the source's registry with --source-registry URL, or pass --skip-schemas"
            ))
        })?;
        let builtin = ClusterSource::new(local, None);
        let missing = spawn_blocking(move || missing_at(&url, &builtin)).await;
        let missing = missing.map_err(|error| Failure::new(error.to_string()))??;
        if missing.is_empty() {
            return Ok(());
        }
        Err(Failure::new(format!(
            "the source's registry differs from the built-in one, so its consumers may be unable to decode the \
             records; import these schemas there with their IDs, or pass --skip-schemas:\n{}",
            join_lines(&missing)
        )).keep_lines())
    }

    pub(super) async fn run(&self, local: &Cluster) -> Result<(), Failure> {
        let args = &self.transfer;
        let transfer = args.connect(local).await?;
        let plan = transfer.plan_return(&args.selected.selection(), self.skip_deleted).await?;
        self.check_groups(&plan)?;
        self.check_schemas(local, &plan).await?;
        let prompt = "Make these topics read-only in this cluster, and write their records and positions to the source?";
        if !args.confirm.confirm(&plan, &args.output, prompt)? {
            return Ok(());
        }
        let report = |entry: &PartitionReturn| {
            let PartitionReturn { topic, partition, records, copied, .. } = entry;
            print_stderr(&format!("copying {} record(s) of {topic}-{partition}", records - copied));
        };
        let done = transfer.run_return(&plan, &report).await.inspect_err(|_| {
            print_stderr(&format!(
                "The return is incomplete, so do not start the clients. Repeat the command, or keep the promoted topics \
                 in this cluster with barnabas mirror cancel {}",
                shell::operand(&args.target.name)
            ));
        })?;
        // A producer may have registered a schema before its topic became read-only.
        self.check_schemas(local, &done).await?;
        let records: i64 = done.partitions.iter().map(|it| it.records).sum();
        print_done(&format!(
            "Returned {} with {records} record(s). Start the clients against the source now.",
            counted(done.promoted_topics(), "topic")
        ));
        Ok(())
    }
}
