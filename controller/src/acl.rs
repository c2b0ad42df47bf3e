//! ACL bindings and filters, with Kafka's codes and names.
//!
//! The metadata stores Kafka's codes unchanged. An unknown code comes from a newer release, and an ACL with one neither
//! allows nor denies anything.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

mod host;

pub use host::{HostPattern, InvalidHost};

/// Kafka's resource type names, indexed by code.
pub const RESOURCE_TYPES: &[&str] = &[
    "UNKNOWN",
    "ANY",
    "TOPIC",
    "GROUP",
    "CLUSTER",
    "TRANSACTIONAL_ID",
    "DELEGATION_TOKEN",
    "USER",
];

/// Kafka's resource pattern type names, indexed by code.
pub const PATTERN_TYPES: &[&str] = &["UNKNOWN", "ANY", "MATCH", "LITERAL", "PREFIXED"];

/// Kafka's ACL operation names, indexed by code.
pub const OPERATIONS: &[&str] = &[
    "UNKNOWN",
    "ANY",
    "ALL",
    "READ",
    "WRITE",
    "CREATE",
    "DELETE",
    "ALTER",
    "DESCRIBE",
    "CLUSTER_ACTION",
    "DESCRIBE_CONFIGS",
    "ALTER_CONFIGS",
    "IDEMPOTENT_WRITE",
    "CREATE_TOKENS",
    "DESCRIBE_TOKENS",
    "TWO_PHASE_COMMIT",
];

/// Kafka's permission type names, indexed by code.
pub const PERMISSION_TYPES: &[&str] = &["UNKNOWN", "ANY", "DENY", "ALLOW"];

/// The filter code that matches any value.
pub const ANY: i8 = 1;

/// The operation code `ALL`.
pub const ALL_OPERATIONS: i8 = 2;

/// The filter pattern type that matches every pattern that applies to a resource name.
const MATCH: i8 = 2;

/// The pattern type that matches a resource name exactly.
pub const LITERAL: i8 = 3;
/// The pattern type that matches a prefix of resource names.
pub const PREFIXED: i8 = 4;

/// The permission type `DENY`.
pub const DENY: i8 = 2;
/// The permission type `ALLOW`.
pub const ALLOW: i8 = 3;

/// The literal name that matches all resources of a type. As a host, it matches all hosts.
pub const WILDCARD: &str = "*";

/// Returns the name of `code` in one of the tables above, or `UNKNOWN`.
pub fn code_name(names: &'static [&'static str], code: i8) -> &'static str {
    let known = usize::try_from(code).ok().and_then(|code| names.get(code));
    known.or(names.first()).copied().unwrap_or_default()
}

/// Returns whether `code` is out of range or is `UNKNOWN`.
fn is_unknown(names: &[&str], code: i8) -> bool {
    !usize::try_from(code).is_ok_and(|code| (1..names.len()).contains(&code))
}

/// An ACL, which allows or denies a principal an operation on matching resources from a host.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AclBinding {
    pub resource_type: i8,
    pub resource_name: Arc<str>,
    pub pattern_type: i8,
    /// `User:alice`, or `User:*` for all users.
    pub principal: Arc<str>,
    pub host: Arc<str>,
    pub operation: i8,
    pub permission_type: i8,
}

/// A filter of ACLs. `None` and [`ANY`] match every value.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AclBindingFilter {
    pub resource_type: i8,
    pub resource_name: Option<Arc<str>>,
    pub pattern_type: i8,
    pub principal: Option<Arc<str>>,
    pub host: Option<Arc<str>>,
    pub operation: i8,
    pub permission_type: i8,
}

impl AclBindingFilter {
    /// Returns whether the resource type or pattern type is unknown.
    pub fn has_unknown_pattern(&self) -> bool {
        is_unknown(RESOURCE_TYPES, self.resource_type)
            || is_unknown(PATTERN_TYPES, self.pattern_type)
    }

    /// Returns whether the operation or permission type is unknown.
    pub fn has_unknown_entry(&self) -> bool {
        is_unknown(OPERATIONS, self.operation) || is_unknown(PERMISSION_TYPES, self.permission_type)
    }

    /// Returns the resource name of every ACL that matches, if they must all have the same.
    pub(crate) fn exact_name(&self) -> Option<&Arc<str>> {
        self.resource_name.as_ref().filter(|_| self.pattern_type != MATCH)
    }

    /// Returns whether `acl` matches this filter.
    pub fn matches(&self, acl: &AclBinding) -> bool {
        let code = |wanted: i8, code: i8| wanted == ANY || wanted == code;
        let text = |wanted: &Option<Arc<str>>, text: &Arc<str>| {
            wanted.as_ref().is_none_or(|wanted| wanted == text)
        };
        code(self.resource_type, acl.resource_type)
            && self.matches_pattern(acl)
            && text(&self.principal, &acl.principal)
            && text(&self.host, &acl.host)
            && code(self.operation, acl.operation)
            && code(self.permission_type, acl.permission_type)
    }

    fn matches_pattern(&self, acl: &AclBinding) -> bool {
        let name = self.resource_name.as_deref();
        if self.pattern_type != MATCH {
            return (self.pattern_type == ANY || self.pattern_type == acl.pattern_type)
                && name.is_none_or(|name| name == &*acl.resource_name);
        }
        let applies_to = |name: &str| match acl.pattern_type {
            PREFIXED => name.starts_with(&*acl.resource_name),
            _ => name == &*acl.resource_name || &*acl.resource_name == WILDCARD,
        };
        name.is_none_or(applies_to)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn acl(name: &str, pattern_type: i8) -> AclBinding {
        AclBinding {
            resource_type: 2,
            resource_name: name.into(),
            pattern_type,
            principal: "User:alice".into(),
            host: WILDCARD.into(),
            operation: 3,
            permission_type: ALLOW,
        }
    }

    /// Checks which patterns a filter for `orders` matches, as in Kafka's `ResourcePatternFilter`.
    #[test]
    fn filter_matches_by_pattern_type() {
        let patterns =
            [("orders", LITERAL), ("orders", PREFIXED), ("ord", PREFIXED), ("*", LITERAL)];
        let found = |pattern_type| {
            let filter = AclBindingFilter {
                resource_type: ANY,
                resource_name: Some("orders".into()),
                pattern_type,
                operation: ANY,
                permission_type: ANY,
                ..AclBindingFilter::default()
            };
            patterns.map(|(name, pattern_type)| filter.matches(&acl(name, pattern_type)))
        };
        assert_eq!(found(LITERAL), [true, false, false, false]);
        assert_eq!(found(PREFIXED), [false, true, false, false]);
        assert_eq!(found(ANY), [true, true, false, false]);
        assert_eq!(found(MATCH), [true; 4]);
    }

    #[test]
    fn codes_have_kafka_names() {
        assert_eq!(
            [code_name(OPERATIONS, 15), code_name(OPERATIONS, 16)],
            ["TWO_PHASE_COMMIT", "UNKNOWN"]
        );
        assert_eq!(
            [code_name(PERMISSION_TYPES, ALLOW), code_name(PATTERN_TYPES, -1)],
            ["ALLOW", "UNKNOWN"]
        );
    }
}
