//! Emulates `kafka-acls`.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::io::{self, BufRead as _, Read as _};

use broker_admin::acls;
use broker_client::cluster::{Cluster, ClusterError};
use clap::{ArgGroup, Parser};
use controller::acl::AclBinding;

use super::nodes::AnyNodeArgs;
use super::{ToolOptions, print};
use crate::cli::acl::entries::{AclEntries, AclResources, entry, pattern};
use crate::cli::failure::Failure;
use crate::cli::style::escape_cell;

/// The most that is read of the reply to a prompt, because stdin may be a file without a line end.
const REPLY_BYTES_MAX: u64 = 4096;

/// Manage ACLs (compatible with kafka-acls.sh).
#[derive(Debug, Parser)]
#[command(group = ArgGroup::new("action").required(true).args(["add", "remove", "list"]))]
pub(super) struct Acls {
    #[command(flatten)]
    nodes: AnyNodeArgs,
    #[arg(long)]
    add: bool,
    #[arg(long)]
    remove: bool,
    #[arg(long)]
    list: bool,
    #[command(flatten)]
    resources: AclResources,
    #[command(flatten)]
    entries: AclEntries,
    /// With --list, only list ACLs for this principal.
    #[arg(long, requires = "list", value_name = "User:NAME")]
    principal: Vec<String>,
    /// Remove ACLs without prompting.
    #[arg(long)]
    force: bool,
}

impl ToolOptions for Acls {
    fn run(self) -> Result<(), Failure> {
        let mut bindings = BTreeSet::new();
        if !self.list {
            bindings = self.entries.bindings(&self.resources).map_err(Failure::new)?;
            if self.add && bindings.is_empty() {
                return Err(Failure::new(
                    "You must specify one of: --allow-principal, --deny-principal when trying to add ACLs.",
                ));
            }
        }
        if self.remove && !self.force && !is_confirmed(&bindings)? {
            return Ok(());
        }
        self.nodes.run(async |cluster| {
            let done = if self.list {
                self.show(&cluster).await
            } else if self.add {
                add(&cluster, &bindings).await
            } else {
                let filters = match bindings.is_empty() {
                    true => self.resources.filters(),
                    false => bindings.iter().map(acls::exactly).collect(),
                };
                acls::remove(&cluster, &filters).await.map(|()| String::new())
            };
            if let Err(error) = &done {
                let error = escape_cell(&error.to_string());
                print(&format!("Error while executing ACL command: {error}\n"))?;
            }
            print(&done?)
        })
    }
}

fn is_confirmed(acls: &BTreeSet<AclBinding>) -> Result<bool, Failure> {
    let lines: String =
        acls.iter().map(|acl| format!("\t{} {}\n", pattern(acl), entry(acl))).collect();
    let subject = if acls.is_empty() { "all ACLs of these resources" } else { "these ACLs" };
    print(&format!("{lines}Are you sure you want to delete {subject}? (y/n)\n"))?;
    let mut reply = String::new();
    io::stdin().lock().take(REPLY_BYTES_MAX).read_line(&mut reply)?;
    Ok(reply.trim().eq_ignore_ascii_case("y"))
}

impl Acls {
    async fn show(&self, cluster: &Cluster) -> Result<String, ClusterError> {
        let mut all = Vec::new();
        for filter in self.resources.filters() {
            all.extend(acls::find(cluster, &filter).await?);
        }
        if self.principal.is_empty() {
            return Ok(by_resource("Current ACLs for resource", "", &all));
        }
        let mut text = String::new();
        for principal in &self.principal {
            let matching = all.iter().filter(|acl| *acl.principal == **principal).cloned();
            let matching: Vec<_> = matching.collect();
            text += &format!("ACLs for principal `{}`\n", escape_cell(principal));
            text += &by_resource("Current ACLs for resource", "", &matching);
        }
        Ok(text)
    }
}

/// Formats ACLs grouped by resource. Those of one resource must be adjacent.
fn by_resource(title: &str, first: &str, acls: &[AclBinding]) -> String {
    let mut text = String::new();
    let mut last = None;
    for acl in acls {
        let resource = pattern(acl);
        if last.as_ref() != Some(&resource) {
            let between = if last.is_some() { "\n" } else { "" };
            // Writing to a string cannot fail.
            let _ = write!(text, "{between}{title} `{resource}`:{first}");
            text += if first.is_empty() { "\n" } else { "" };
            last = Some(resource);
        }
        let _ = writeln!(text, "\t{}", entry(acl));
    }
    if last.is_some() {
        text.push('\n');
    }
    text
}

async fn add(cluster: &Cluster, bindings: &BTreeSet<AclBinding>) -> Result<String, ClusterError> {
    let mut text = String::new();
    let mut new = Vec::new();
    for acl in bindings {
        if acls::find(cluster, &acls::exactly(acl)).await?.is_empty() {
            new.push(acl.clone());
        } else {
            text +=
                &format!("Acl (pattern={}, entry={}) already exists.\n", pattern(acl), entry(acl));
        }
    }
    if !new.is_empty() {
        acls::add(cluster, &new).await?;
    }
    // The extra spaces match Kafka's output.
    Ok(text + &by_resource("Adding ACLs for resource", " \n ", &new))
}
