//! `barnabas export`: prints the resources of a cluster in a stable order, so that two exports can be compared.

use std::collections::BTreeMap;
use std::io::{self, IsTerminal as _, Write as _};

use broker_admin::acls::{self, Acl};
use broker_admin::quotas::display_name;
use broker_admin::users::{self, User};
use broker_client::cluster::{Cluster, ClusterError};
use clap::{Args, ValueEnum};
use controller::acl::WILDCARD;
use node_common::sort::{CollectBTree as _, OrderBy as _};
use protocol_codec::ErrorCode;
use serde_saphyr::{Location, Spanned};

use super::file::{AclEntry, PolicyEntry, QuotaEntry, ResourceFile, TopicEntry, UserEntry};
use super::plan::current_quotas;
use super::rules::{self, Rules};
use super::topics;
use crate::cli::failure::Failure;
use crate::cli::output::print_stderr;
use crate::cli::session::ClusterArgs;
use crate::cli::style::escape_lines;

/// The settings of a cluster that the file format cannot express.
const OMITTED: &str = "\
# This file is not a complete backup. It omits:
# - the dynamic configs of brokers, including all cluster-wide defaults other than topic policies
# - the configs of groups and of internal topics, and client metrics subscriptions
# - mirrors, whose topics appear as ordinary topics
# - the schemas, compatibility levels and modes of the schema registry
# - delegation tokens, feature levels, replica placement, throttles, and the state of the balancer
";

#[derive(Debug, Args)]
#[command(after_help = "Example:\n  barnabas export > cluster.yaml")]
pub(in crate::cli) struct ExportArgs {
    /// Export only these sections [default: all].
    #[arg(long, value_enum, value_name = "SECTION", value_delimiter = ',')]
    only: Vec<Section>,
    #[command(flatten)]
    cluster: ClusterArgs,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Section {
    Topics,
    Users,
    Acls,
    Quotas,
    Policies,
}

impl ExportArgs {
    pub(in crate::cli) fn run(&self) -> Result<(), Failure> {
        let file = self.cluster.run(async |cluster| Ok(self.read(&cluster).await?))?;
        let text =
            serde_saphyr::to_string(&file).map_err(|error| Failure::new(error.to_string()))?;
        let note = "# Passwords cannot be exported. To create a user in another cluster, add password_file or password_env.\n";
        let note = if file.users.is_empty() { "" } else { note };
        let omitted = if self.only.is_empty() { OMITTED } else { "" };
        let text = if io::stdout().is_terminal() { escape_lines(&text) } else { text };
        write!(io::stdout(), "{omitted}{note}{text}")?;
        if !omitted.is_empty() {
            print_stderr(
                "the export omits broker and group configs, mirrors and other settings; its first lines list them",
            );
        }
        Ok(())
    }

    async fn read(&self, cluster: &Cluster) -> Result<ResourceFile, ClusterError> {
        let includes = |section: Section| self.only.is_empty() || self.only.contains(&section);
        let mut file = ResourceFile::default();
        if includes(Section::Topics) {
            for (name, topic) in topics::current(cluster, &|_: &str| true).await? {
                let configs = Some(
                    topic
                        .configs
                        .into_iter()
                        .map(|(key, value)| (key, spanned(value)))
                        .collect_btree(),
                );
                let partitions = Some(topic.partitions);
                let replicas = Some(topic.replicas);
                file.topics.push(spanned(TopicEntry { name, partitions, replicas, configs }));
            }
        }
        if includes(Section::Users) {
            file.users = users::list(cluster, None).await?.into_iter().map(user_entry).collect();
        }
        if includes(Section::Acls) {
            let mut all = match acls::find(cluster, &acls::any()).await {
                Err(error) if error.code() == Some(ErrorCode::SecurityDisabled) => Vec::new(),
                result => result?,
            };
            all.order_by_key(|acl| acl.operation);
            file.acls = acl_entries(all.iter().map(Acl::from).collect());
        }
        if includes(Section::Quotas) {
            for (entity, values) in current_quotas(cluster).await? {
                let name = |kind: &str| entity.get(kind).map(|name| display_name(name.as_deref()));
                let limits =
                    values.into_iter().map(|(key, value)| (key, value.to_string())).collect_btree();
                file.quotas.push(spanned(QuotaEntry {
                    user: name("user"),
                    client_id: name("client-id"),
                    ip: name("ip"),
                    limits,
                }));
            }
        }
        if includes(Section::Policies) {
            file.policies = Some(policy_entries(rules::current(cluster).await?));
        }
        Ok(file)
    }
}

fn policy_entries(rules: Rules) -> Vec<Spanned<PolicyEntry>> {
    let mut policies: BTreeMap<String, BTreeMap<String, String>> = BTreeMap::new();
    for ((name, rule), value) in rules {
        policies.entry(name).or_default().insert(rule, value);
    }
    policies.into_iter().map(|(name, rules)| spanned(PolicyEntry { name, rules })).collect()
}

fn spanned<T>(value: T) -> Spanned<T> {
    Spanned::new(value, Location::UNKNOWN, Location::UNKNOWN)
}

/// Omits the iteration count if it differs between the mechanisms.
fn user_entry(User { name, credentials }: User) -> Spanned<UserEntry> {
    let first = credentials.first().map(|credential| credential.iterations);
    let common = first.filter(|count| credentials.iter().all(|other| other.iterations == *count));
    let mechanisms = credentials.into_iter().map(|credential| credential.mechanism).collect();
    spanned(UserEntry {
        name,
        mechanisms,
        iterations: common.map(i32::cast_unsigned),
        ..UserEntry::default()
    })
}

/// Merges the ACLs that differ only in their operation.
fn acl_entries(acls: Vec<Acl>) -> Vec<Spanned<AclEntry>> {
    let mut merged: BTreeMap<AclEntry, Vec<String>> = BTreeMap::new();
    for acl in acls {
        let entry = AclEntry {
            principal: acl.principal,
            resource: acl.resource,
            name: Some(acl.name),
            prefixed: acl.is_prefixed,
            deny: !acl.allows,
            host: Some(acl.host).filter(|host| host != WILDCARD),
            operations: Vec::new(),
        };
        merged.entry(entry).or_default().push(acl.operation);
    }
    merged
        .into_iter()
        .map(|(entry, operations)| spanned(AclEntry { operations, ..entry }))
        .collect()
}
