//! Converts `kafka-acls` options to ACL bindings and filters. `barnabas acl` maps its own options to these.

use std::collections::BTreeSet;
use std::sync::Arc;

use broker_admin::acls::{self, code_of};
use broker_security::{CLUSTER_NAME, ResourceType};
use clap::{Args, ValueEnum};
use controller::acl::{
    ALLOW, AclBinding, AclBindingFilter, DENY, OPERATIONS, PERMISSION_TYPES, RESOURCE_TYPES,
    WILDCARD,
};
use node_common::java_text;

use crate::cli::style::escape_cell;

/// The resource options.
#[derive(Debug, Default, Args)]
pub(in crate::cli) struct AclResources {
    #[arg(long)]
    pub(in crate::cli) topic: Vec<String>,
    #[arg(long)]
    pub(in crate::cli) cluster: bool,
    #[arg(long)]
    pub(in crate::cli) group: Vec<String>,
    #[arg(long)]
    pub(in crate::cli) transactional_id: Vec<String>,
    #[arg(long)]
    pub(in crate::cli) delegation_token: Vec<String>,
    #[arg(long)]
    pub(in crate::cli) user_principal: Vec<String>,
    /// How resource names are matched.
    #[arg(long, value_enum, ignore_case = true, default_value_t = PatternType::Literal)]
    pub(in crate::cli) resource_pattern_type: PatternType,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub(in crate::cli) enum PatternType {
    Any = 1,
    /// Every pattern that applies to the name.
    Match = 2,
    #[default]
    Literal = 3,
    Prefixed = 4,
}

/// The principal, host and operation options.
#[derive(Debug, Default, Args)]
pub(in crate::cli) struct AclEntries {
    #[arg(long, value_name = "User:NAME")]
    pub(in crate::cli) allow_principal: Vec<String>,
    #[arg(long, value_name = "User:NAME")]
    pub(in crate::cli) deny_principal: Vec<String>,
    /// The allowed host [default: all hosts].
    #[arg(long, value_name = "ADDRESS")]
    pub(in crate::cli) allow_host: Vec<String>,
    #[arg(long, value_name = "ADDRESS")]
    pub(in crate::cli) deny_host: Vec<String>,
    /// The operation, such as Read, Write or Describe [default: All].
    #[arg(long, conflicts_with_all = ["producer", "consumer"])]
    pub(in crate::cli) operation: Vec<String>,
    /// Use the operations that a producer needs on topics and transactional IDs.
    #[arg(long, requires = "topic")]
    pub(in crate::cli) producer: bool,
    /// Use the operations that a consumer needs on topics and groups.
    #[arg(long, requires = "topic")]
    pub(in crate::cli) consumer: bool,
    #[arg(long, requires = "producer")]
    pub(in crate::cli) idempotent: bool,
}

/// A resource, by its type and name.
type Resource = (i8, Arc<str>);

/// Returns Kafka's code for an operation name.
pub(in crate::cli) fn operation(name: &str) -> Result<i8, String> {
    code_of(OPERATIONS, name).ok_or_else(|| format!("unknown operation {name}"))
}

impl AclResources {
    fn named(&self) -> Vec<Resource> {
        let of = |kind: &str, names: &[String]| {
            let kind = code_of(RESOURCE_TYPES, kind).unwrap_or_default();
            names.iter().map(|name| (kind, Arc::from(java_text::trim(name)))).collect::<Vec<_>>()
        };
        let mut all = of("TOPIC", &self.topic);
        all.extend(of("GROUP", &self.group));
        all.extend(of("TRANSACTIONAL_ID", &self.transactional_id));
        all.extend(of("DELEGATION_TOKEN", &self.delegation_token));
        all.extend(of("USER", &self.user_principal));
        if self.cluster {
            all.extend(of("CLUSTER", &[CLUSTER_NAME.to_owned()]));
        }
        all
    }

    /// Returns a filter for each resource, or one that matches everything if no resource is given.
    pub(in crate::cli) fn filters(&self) -> Vec<AclBindingFilter> {
        let any = acls::any();
        let named = self.named().into_iter().map(|(resource_type, name)| AclBindingFilter {
            resource_type,
            resource_name: Some(name),
            pattern_type: self.resource_pattern_type as i8,
            ..any.clone()
        });
        let named: Vec<_> = named.collect();
        if named.is_empty() { vec![any] } else { named }
    }
}

impl AclEntries {
    /// Returns the ACL bindings that the options describe. The set is empty if no principal is given.
    ///
    /// # Errors
    /// No resource is given, or an operation is unknown.
    pub(in crate::cli) fn bindings(
        &self,
        resources: &AclResources,
    ) -> Result<BTreeSet<AclBinding>, String> {
        let pattern_type = resources.resource_pattern_type as i8;
        let mut all = BTreeSet::new();
        for ((resource_type, resource_name), operation) in self.operations(resources)? {
            for (permission_type, principals, hosts) in [
                (ALLOW, &self.allow_principal, &self.allow_host),
                (DENY, &self.deny_principal, &self.deny_host),
            ] {
                let everywhere = [WILDCARD.to_owned()];
                let hosts = if hosts.is_empty() { &everywhere[..] } else { hosts };
                for (principal, host) in
                    principals.iter().flat_map(|item| hosts.iter().map(move |host| (item, host)))
                {
                    all.insert(AclBinding {
                        resource_type,
                        resource_name: resource_name.clone(),
                        pattern_type,
                        principal: java_text::trim(principal).into(),
                        host: java_text::trim(host).into(),
                        operation,
                        permission_type,
                    });
                }
            }
        }
        Ok(all)
    }

    /// Pairs each resource with its operations.
    fn operations(&self, resources: &AclResources) -> Result<Vec<(Resource, i8)>, String> {
        let mut named = resources.named();
        if self.idempotent && !resources.cluster {
            named
                .extend(code_of(RESOURCE_TYPES, "CLUSTER").map(|kind| (kind, CLUSTER_NAME.into())));
        }
        if named.is_empty() {
            return Err("specify a resource, such as --topic, --group or --cluster".to_owned());
        }
        let is_role = self.producer || self.consumer;
        let mut all = Vec::new();
        for resource in named {
            let mut role_operations =
                acls::role_operations(resource.0, self.producer, self.consumer);
            if self.idempotent && resource.0 == ResourceType::Cluster.code() {
                role_operations.push("IdempotentWrite");
            }
            let operations: Vec<&str> = match &self.operation[..] {
                _ if is_role => role_operations,
                [] => vec!["All"],
                some => some.iter().map(String::as_str).collect(),
            };
            for name in operations {
                all.push((resource.clone(), operation(name)?));
            }
        }
        Ok(all)
    }
}

/// Formats an ACL's resource pattern like `kafka-acls`.
pub(in crate::cli) fn pattern(acl: &AclBinding) -> String {
    use controller::acl::{PATTERN_TYPES, code_name};
    format!(
        "ResourcePattern(resourceType={}, name={}, patternType={})",
        code_name(RESOURCE_TYPES, acl.resource_type),
        escape_cell(&acl.resource_name),
        code_name(PATTERN_TYPES, acl.pattern_type)
    )
}

/// Formats an ACL's access control entry like `kafka-acls`.
pub(in crate::cli) fn entry(acl: &AclBinding) -> String {
    use controller::acl::code_name;
    format!(
        "(principal={}, host={}, operation={}, permissionType={})",
        escape_cell(&acl.principal),
        escape_cell(&acl.host),
        code_name(OPERATIONS, acl.operation),
        code_name(PERMISSION_TYPES, acl.permission_type)
    )
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        resources: AclResources,
        #[command(flatten)]
        entries: AclEntries,
    }

    fn parse_acls(line: &str) -> Vec<String> {
        let line = Line::parse_from(["x"].into_iter().chain(line.split(' ')));
        let all = line.entries.bindings(&line.resources).unwrap();
        all.iter().map(|acl| format!("{}{}", acl.resource_name, entry(acl))).collect()
    }

    #[test]
    fn producer_and_consumer_expand_to_their_operations() {
        let all = parse_acls("--topic t --group g --consumer --producer --allow-principal User:a");
        let operations = all.iter().map(|item| {
            let (name, rest) = item.split_once("(principal=User:a, host=*, operation=").unwrap();
            format!("{name} {}", rest.strip_suffix(", permissionType=ALLOW)").unwrap())
        });
        let operations: Vec<String> = operations.collect();
        assert_eq!(operations, ["t READ", "t WRITE", "t CREATE", "t DESCRIBE", "g READ"]);
    }

    #[test]
    fn each_principal_gets_each_operation_from_each_host() {
        let line = "--cluster --operation Alter --operation describe_configs --allow-principal User:a \
                    --allow-host 1.1.1.1 --allow-host 2.2.2.2 --deny-principal User:b";
        assert_eq!(parse_acls(line).len(), 6);
        assert_eq!(
            parse_acls("--topic t --deny-principal User:b"),
            ["t(principal=User:b, host=*, operation=ALL, permissionType=DENY)"]
        );
    }
}
