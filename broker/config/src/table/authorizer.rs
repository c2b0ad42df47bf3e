//! Keys of Kafka's StandardAuthorizer, which Kafka's config reference does not list.

use super::row::{ConfigKey, string};

#[rustfmt::skip]
pub(super) const KEYS: &[ConfigKey] = &[
    string("allow.everyone.if.no.acl.found").internal().implemented(
        "Whether all operations are allowed on a resource that has no matching ACL."),
    string("super.users").internal().implemented(
        "Principals that bypass all ACLs, such as User:admin, separated by semicolons."),
];
