//! `barnabas acl list`, `create` and `delete`.

use std::collections::BTreeSet;

use broker_admin::acls;
use broker_admin::acls::Acl;
use broker_client::cluster::{Cluster, ClusterError};
use clap::{ArgGroup, Args};
use controller::acl::{AclBinding, AclBindingFilter, DENY};
use node_common::principal::Principal;
use node_common::sort::CollectBTree as _;

use super::entries::{self, AclEntries, AclResources, PatternType};
use crate::cli::confirm::ConfirmArgs;
use crate::cli::failure::Failure;
use crate::cli::session::{ClusterArgs, OutputArgs, Printable};
use crate::cli::style::{Style, counted, print_done, print_dry_run};
use crate::cli::table::{heading, table};

/// The resources that ACLs apply to.
#[derive(Debug, Args)]
struct ResourceArgs {
    /// A topic, or '*' for all topics. May be repeated.
    #[arg(long, value_name = "NAME")]
    topic: Vec<String>,
    /// A group. May be repeated.
    #[arg(long, value_name = "NAME")]
    group: Vec<String>,
    /// A transactional ID. May be repeated.
    #[arg(long, value_name = "ID")]
    transactional_id: Vec<String>,
    /// The cluster resource.
    #[arg(long)]
    cluster: bool,
    /// The ID of a delegation token. May be repeated.
    #[arg(long, value_name = "ID")]
    delegation_token: Vec<String>,
    /// The owner of delegation tokens, such as User:alice. May be repeated.
    #[arg(long, value_name = "PRINCIPAL")]
    token_owner: Vec<String>,
    /// Treat resource names as prefixes.
    #[arg(long)]
    prefixed: bool,
}

#[derive(Debug, Args)]
pub(in crate::cli) struct ListArgs {
    /// Only list ACLs for this user, such as alice, or principal, such as User:CN=alice. May be repeated.
    #[arg(long, value_name = "NAME")]
    principal: Vec<String>,
    #[command(flatten)]
    resources: ResourceArgs,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    cluster: ClusterArgs,
}

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("operations").required(true).multiple(true).args(["operation", "produce", "consume"]))]
#[command(group = ArgGroup::new("resource").required(true).multiple(true)
    .args(["topic", "group", "transactional_id", "cluster", "delegation_token", "token_owner"]))]
pub(in crate::cli) struct CreateArgs {
    /// The user, such as alice, a full principal, such as User:CN=alice, or '*' for all users. May be repeated.
    #[arg(long, value_name = "NAME", required = true)]
    principal: Vec<String>,
    /// The operation, such as Read, Write, Create, Delete, Alter, Describe, DescribeConfigs, AlterConfigs or All. May
    /// be repeated.
    #[arg(long, conflicts_with_all = ["produce", "consume"])]
    operation: Vec<String>,
    /// Use the operations that a producer needs on the given topics and transactional IDs.
    #[arg(long)]
    produce: bool,
    /// Use the operations that a consumer needs on the given topics and groups.
    #[arg(long)]
    consume: bool,
    #[command(flatten)]
    resources: ResourceArgs,
    /// Only apply to clients from this IP address or network, such as 10.0.0.0/8. May be repeated.
    #[arg(long, value_name = "ADDRESS")]
    host: Vec<String>,
    /// Deny the operations. A deny ACL takes precedence over any allow ACL.
    #[arg(long)]
    deny: bool,
    /// Show the ACLs without adding them.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    cluster: ClusterArgs,
}

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("which").required(true).multiple(true)
    .args(["principal", "topic", "group", "transactional_id", "cluster", "delegation_token", "token_owner"]))]
pub(in crate::cli) struct DeleteArgs {
    /// Only delete ACLs for this user. May be repeated.
    #[arg(long, value_name = "NAME")]
    principal: Vec<String>,
    /// Only delete ACLs for this operation. May be repeated.
    #[arg(long)]
    operation: Vec<String>,
    #[command(flatten)]
    resources: ResourceArgs,
    /// Only delete ACLs for this host. May be repeated.
    #[arg(long, value_name = "ADDRESS")]
    host: Vec<String>,
    /// Only delete deny ACLs.
    #[arg(long)]
    deny: bool,
    #[command(flatten)]
    consent: ConfirmArgs,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    cluster: ClusterArgs,
}

/// Expands a user name to a full principal.
fn principal(user: &str) -> String {
    Principal::parse_or_user(user).to_string()
}

impl ResourceArgs {
    fn resources(&self, default: PatternType) -> AclResources {
        AclResources {
            topic: self.topic.clone(),
            group: self.group.clone(),
            transactional_id: self.transactional_id.clone(),
            cluster: self.cluster,
            resource_pattern_type: if self.prefixed { PatternType::Prefixed } else { default },
            delegation_token: self.delegation_token.clone(),
            user_principal: self.token_owner.clone(),
        }
    }
}

/// Returns the ACLs that match any filter, limited to `users` unless that is empty.
async fn find(
    cluster: &Cluster,
    filters: &[AclBindingFilter],
    users: &[String],
) -> Result<Vec<AclBinding>, ClusterError> {
    let principals: BTreeSet<String> = users.iter().map(|entry| principal(entry)).collect_btree();
    let mut found = BTreeSet::new();
    for filter in filters {
        found.extend(acls::find(cluster, filter).await?);
    }
    found.retain(|entry| principals.is_empty() || principals.contains(&*entry.principal));
    Ok(found.into_iter().collect())
}

fn to_output(acls: &[AclBinding]) -> Vec<Acl> {
    acls.iter().map(Acl::from).collect()
}

impl ListArgs {
    /// Lists every ACL that applies to the given resources, including prefixed and wildcard ones.
    pub(super) fn run(&self) -> Result<(), Failure> {
        let filters = self.resources.resources(PatternType::Match).filters();
        let find = async |cluster| Ok(find(&cluster, &filters, &self.principal).await?);
        self.output.show(&to_output(&self.cluster.run(find)?))
    }
}

impl CreateArgs {
    pub(super) fn run(&self) -> Result<(), Failure> {
        let users = self.principal.iter().map(|entry| principal(entry)).collect();
        let hosts = self.host.clone();
        let common = AclEntries {
            operation: self.operation.clone(),
            producer: self.produce,
            consumer: self.consume,
            ..AclEntries::default()
        };
        let entries = if self.deny {
            AclEntries { deny_principal: users, deny_host: hosts, ..common }
        } else {
            AclEntries { allow_principal: users, allow_host: hosts, ..common }
        };
        let bindings = entries.bindings(&self.resources.resources(PatternType::Literal));
        let bindings: Vec<AclBinding> = bindings.map_err(Failure::usage)?.into_iter().collect();
        self.cluster.run(async |cluster| {
            if !self.dry_run {
                acls::add(&cluster, &bindings).await?;
            }
            self.output.show(&to_output(&bindings))?;
            if self.dry_run {
                print_dry_run();
            } else {
                print_done(&format!("Created {}.", counted(bindings.len(), "ACL")));
            }
            Ok(())
        })
    }
}

impl DeleteArgs {
    pub(super) fn run(&self) -> Result<(), Failure> {
        let operations = self.operation.iter().map(|name| entries::operation(name));
        let operations: Vec<i8> = operations.collect::<Result<_, _>>().map_err(Failure::usage)?;
        let filters = self.resources.resources(PatternType::Literal).filters();
        self.cluster.run(async |cluster| {
            let mut matching = find(&cluster, &filters, &self.principal).await?;
            matching.retain(|entry| {
                (operations.is_empty() || operations.contains(&entry.operation))
                    && (self.host.is_empty() || self.host.iter().any(|host| **host == *entry.host))
                    && (!self.deny || entry.permission_type == DENY)
            });
            if matching.is_empty() {
                return Err(Failure::new(
                    "no matching ACLs; run barnabas acl list to see the existing ones",
                ));
            }
            if self.consent.confirm(&to_output(&matching), &self.output, "Delete these ACLs?")? {
                let exactly: Vec<_> = matching.iter().map(acls::exactly).collect();
                acls::remove(&cluster, &exactly).await?;
                print_done(&format!("Deleted {}.", counted(matching.len(), "ACL")));
            }
            Ok(())
        })
    }
}

impl Printable for Vec<Acl> {
    fn text(&self) -> String {
        let mut rows =
            vec![heading(&["PRINCIPAL", "ALLOW", "OPERATION", "RESOURCE", "NAME", "HOST"])];
        rows.extend(self.iter().map(|entry| {
            let name =
                if entry.is_prefixed { format!("{}...", entry.name) } else { entry.name.clone() };
            let allowed =
                if entry.allows { Style::Good.paint("yes") } else { Style::Bad.paint("no") };
            let principal = entry.principal.clone();
            let operation = entry.operation.clone();
            vec![principal, allowed, operation, entry.resource.clone(), name, entry.host.clone()]
        }));
        let mut out = String::new();
        table(&mut out, &rows);
        out
    }
}
