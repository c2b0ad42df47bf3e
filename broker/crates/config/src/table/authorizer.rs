//! Keys that Kafka's StandardAuthorizer reads by itself: Kafka's own listing does not have them.

use super::row::{ConfigKey, string};

#[rustfmt::skip]
pub(super) const KEYS: &[ConfigKey] = &[
    string("allow.everyone.if.no.acl.found").internal().acted(
        "Whether everybody may do everything to a resource that no ACL speaks of."),
    string("super.users").internal().acted(
        "Who may do everything without any ACL: principals such as User:admin, separated by semicolons."),
];
