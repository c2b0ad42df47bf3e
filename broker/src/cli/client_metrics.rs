//! `barnabas client-metrics`: manages the subscriptions that make clients push their metrics to the brokers (KIP-714).

use broker_admin::client_metrics::{self, INTERVAL_MS, MATCH, METRICS, MetricsSubscription};
use broker_admin::configs::{self, AlterConfigOp, ConfigTarget};
use clap::{Args, Subcommand};

use super::confirm::ConfirmArgs;
use super::failure::Failure;
use super::session::{ClusterArgs, OutputArgs, Printable};
use super::style::print_done;
use super::table::{heading, table};
use super::zone::parse_duration_ms;

#[derive(Debug, Subcommand)]
pub(super) enum ClientMetricsCommand {
    /// List the subscriptions.
    #[command(after_help = "Example:\n  barnabas client-metrics list")]
    List(ListArgs),
    /// Create or change a subscription. Omitted options keep their value.
    #[command(after_help = "Example:\n  barnabas client-metrics set order-consumers --metrics \
                            org.apache.kafka.consumer. --interval 1m --match 'client_id=orders-.*'")]
    Set(SetArgs),
    /// Delete a subscription.
    #[command(after_help = "Example:\n  barnabas client-metrics delete order-consumers")]
    Delete(DeleteArgs),
}

#[derive(Debug, Args)]
pub(super) struct ListArgs {
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    cluster: ClusterArgs,
}

#[derive(Debug, Args)]
#[command(group = clap::ArgGroup::new("change").required(true).multiple(true))]
pub(super) struct SetArgs {
    /// The name of the subscription.
    name: String,
    /// The name prefixes of the metrics, or '*' for all metrics. A new subscription needs this option.
    #[arg(long, group = "change", value_name = "PREFIX", value_delimiter = ',')]
    metrics: Vec<String>,
    /// How often clients push their metrics, such as 30s [default for a new subscription: 5m].
    #[arg(long, group = "change", value_name = "DURATION", value_parser = parse_duration_ms)]
    interval: Option<i64>,
    /// Only select clients with this attribute: client_id, client_instance_id, client_software_name,
    /// client_software_version, client_source_address or client_source_port. May be repeated. An empty value selects all
    /// clients.
    #[arg(long = "match", group = "change", value_name = "ATTRIBUTE=REGEX")]
    selectors: Vec<String>,
    #[command(flatten)]
    cluster: ClusterArgs,
}

#[derive(Debug, Args)]
pub(super) struct DeleteArgs {
    /// The name of the subscription.
    name: String,
    #[command(flatten)]
    confirm: ConfirmArgs,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    cluster: ClusterArgs,
}

impl ClientMetricsCommand {
    pub(super) fn run(self) -> Result<(), Failure> {
        match self {
            Self::List(args) => {
                let all =
                    args.cluster.run(async |cluster| Ok(client_metrics::list(&cluster).await?))?;
                args.output.show(&all)
            }
            Self::Set(args) => args.run(),
            Self::Delete(args) => args.run(),
        }
    }
}

impl SetArgs {
    fn run(&self) -> Result<(), Failure> {
        let name = &self.name;
        let joined = |items: &[String]| (!items.is_empty()).then(|| items.join(","));
        let values = [
            (METRICS, joined(&self.metrics)),
            (INTERVAL_MS, self.interval.map(|ms| ms.to_string())),
            (MATCH, joined(&self.selectors)),
        ];
        let changes: Vec<AlterConfigOp> = values
            .into_iter()
            .filter_map(|(key, value)| Some(AlterConfigOp::Set(key.to_owned(), value?)))
            .collect();
        self.cluster.run(async |cluster| {
            let exists = client_metrics::list(&cluster).await?.iter().any(|it| it.name == *name);
            if !exists && self.metrics.is_empty() {
                return Err(Failure::usage(format!(
                    "subscription {name} does not exist; to create it, select its metrics with \
                     --metrics PREFIX or --metrics '*'"
                )));
            }
            let target = ConfigTarget::ClientMetrics(name.clone());
            configs::alter(&cluster, &target, &changes, false).await?;
            print_done(&format!("{} {target}.", if exists { "Changed" } else { "Created" }));
            Ok(())
        })
    }
}

impl DeleteArgs {
    fn run(&self) -> Result<(), Failure> {
        let name = &self.name;
        self.cluster.run(async |cluster| {
            let mut found = client_metrics::list(&cluster).await?;
            found.retain(|subscription| subscription.name == *name);
            if found.is_empty() {
                return Err(Failure::new(format!(
                    "subscription {name} does not exist; run barnabas client-metrics list to see \
                     the subscriptions"
                )));
            }
            if self.confirm.confirm(&found, &self.output, "Delete this subscription?")? {
                client_metrics::delete(&cluster, name).await?;
                print_done(&format!("Deleted client metrics subscription {name}."));
            }
            Ok(())
        })
    }
}

impl Printable for Vec<MetricsSubscription> {
    fn text(&self) -> String {
        let joined = |items: &[String], empty: &str| {
            if items.is_empty() { empty.to_owned() } else { items.join(",") }
        };
        let mut rows = vec![heading(&["SUBSCRIPTION", "INTERVAL", "METRICS", "CLIENTS"])];
        rows.extend(self.iter().map(|subscription| {
            vec![
                subscription.name.clone(),
                subscription.interval_ms.map_or("-".to_owned(), |ms| format!("{ms} ms")),
                joined(&subscription.metrics, "none"),
                joined(&subscription.selectors, "all"),
            ]
        }));
        let mut out = String::new();
        table(&mut out, &rows);
        out
    }
}
