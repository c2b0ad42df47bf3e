//! `barnabas config set`: changes the dynamic configs of a resource.

use broker_admin::configs;
use broker_admin::configs::{AlterConfigOp, ConfigTarget};
use broker_admin::dead_letters;
use broker_client::cluster::{Cluster, ClusterError};
use broker_config::table;
use broker_config::table::Scope;
use clap::Args;

use super::TargetArgs;
use crate::cli::advice;
use crate::cli::config_risks;
use crate::cli::confirm::ConfirmArgs;
use crate::cli::failure::Failure;
use crate::cli::output::print_stderr;
use crate::cli::schema::warn_of_unchecked;
use crate::cli::session::{ClusterArgs, parse_config};
use crate::cli::style::{counted, print_done, print_dry_run};

#[derive(Debug, Args)]
pub(in crate::cli) struct SetArgs {
    /// Configs to set; all changes are applied atomically. Durations and sizes can have a unit: 7d, 30m, 256MiB.
    #[arg(value_name = "KEY=VALUE", value_parser = parse_config, required_unless_present = "unset")]
    set: Vec<(String, String)>,
    /// Reset a config to its default. May be repeated.
    #[arg(long, value_name = "KEY")]
    unset: Vec<String>,
    #[command(flatten)]
    target: TargetArgs,
    #[command(flatten)]
    confirm: ConfirmArgs,
    #[command(flatten)]
    cluster: ClusterArgs,
}

impl SetArgs {
    pub(super) fn run(&self) -> Result<(), Failure> {
        let set =
            self.set.iter().map(|(key, value)| AlterConfigOp::Set(key.clone(), value.clone()));
        let unset = self.unset.iter().map(|key| AlterConfigOp::Unset(key.clone()));
        let changes: Vec<AlterConfigOp> = set.chain(unset).collect();
        let resource = self.target.resource();
        self.cluster.run(async |cluster| {
            config_risks::confirm(&cluster, &resource, &changes, &self.confirm).await?;
            let altered =
                configs::alter(&cluster, &resource, &changes, self.confirm.is_dry_run()).await;
            altered.map_err(|error| match is_read_only(&error) {
                true => Failure { advice: Some(RESTART_ADVICE.to_owned()), ..error.into() },
                false => error.into(),
            })?;
            if self.confirm.is_dry_run() {
                print_dry_run();
            } else {
                print_done(&format!("Changed {} of {resource}.", counted(changes.len(), "config")));
            }
            if matches!(resource, ConfigTarget::Broker(_) | ConfigTarget::AllBrokers) {
                self.warn_of_unknown_keys();
            }
            self.warn_of_unusable_dlq(&cluster).await;
            config_risks::print_notices(&cluster, &self.set).await;
            if let ConfigTarget::Topic(topic) = &resource {
                warn_of_unchecked(&cluster, topic, &self.set).await;
            }
            Ok(())
        })
    }

    /// Brokers accept unknown keys because they may belong to a plugin.
    fn warn_of_unknown_keys(&self) {
        let keys = self
            .set
            .iter()
            .map(|(key, _)| key)
            .filter(|key| table::strip_listener_prefix(key).is_none());
        for key in keys.filter(|key| broker_config::settings::broker_key(key).is_none()) {
            let hint = advice::key_hint(Scope::Broker, key)
                .map(|hint| format!("; {hint}"))
                .unwrap_or_default();
            print_stderr(&format!(
                "{key} is not a Kafka broker config; it is stored but has no effect (remove it \
                 with --unset){hint}"
            ));
        }
    }

    async fn warn_of_unusable_dlq(&self, cluster: &Cluster) {
        let is_dlq_key = |(key, _): &&(String, String)| key == "errors.deadletterqueue.topic.name";
        let Some((_, topic)) = self.set.iter().find(is_dlq_key) else { return };
        if topic.is_empty() {
            return;
        }
        // The config is already set, so ignore errors. The user may not be allowed to describe the topic or brokers.
        if let Ok(Some(reason)) = dead_letters::check_dlq_topic(cluster, topic).await {
            print_stderr(&format!("topic {topic} will not receive DLQ records: {reason}"));
        }
    }
}

const RESTART_ADVICE: &str = "set it in the node's server.properties or with barnabas server --override KEY=VALUE, then \
     restart the node";

/// Returns whether the error is about a read-only config. Kafka has no error code for that.
fn is_read_only(error: &ClusterError) -> bool {
    error.to_string().contains("Cannot update these configs dynamically")
}
