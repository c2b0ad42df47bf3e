//! CreateAcls and DeleteAcls. Creating a duplicate ACL succeeds and stores it only once.

use std::collections::{BTreeSet, HashSet};

use protocol_codec::{ErrorCode, Uuid};
use serde::{Deserialize, Serialize};

use super::random::SeededRandom;
use super::{Decide, Decision, DecisionContext, Flags, RECORDS_PER_USER_OP_MAX};
use crate::acl::{
    ALLOW, ANY, AclBinding, AclBindingFilter, DENY, HostPattern, LITERAL, OPERATIONS,
    PATTERN_TYPES, PERMISSION_TYPES, PREFIXED, RESOURCE_TYPES, WILDCARD, code_name,
};
use crate::config_rules::ConfigRules;
use crate::error::ApiError;
use crate::image::MetadataImage;
use crate::image::features::METADATA_VERSION;
use crate::image::record::MetadataRecord;
use crate::image::restrictions::Restriction;
use crate::image::security::AccessControlEntry;

/// 4.4-IV1, the first `metadata.version` that supports CIDR ranges in ACL hosts.
const METADATA_VERSION_CIDR: i16 = 32;

/// The maximum number of filter-to-ACL comparisons per request, during which the controller is blocked. It takes a few
/// tenths of a second, and allows a separate filter for each of 10,000 ACLs.
const COMPARISONS_MAX: usize = RECORDS_PER_USER_OP_MAX * RECORDS_PER_USER_OP_MAX;

/// A CreateAcls request.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct CreateAcls {
    pub acls: Vec<AclBinding>,
}

impl Decide for CreateAcls {
    /// One result per ACL, in request order.
    type Outcome = Vec<Result<(), ApiError>>;

    fn flags(&self) -> Flags {
        Flags::ACCESS
    }

    fn may_use_reserve(&self, _: &dyn ConfigRules) -> bool {
        // Revoking access cannot wait for free space.
        self.acls.iter().all(|acl| acl.permission_type == DENY)
    }

    fn decide(&self, Decision { image, context, out, .. }: Decision<'_>) -> Self::Outcome {
        create(image, &self.acls, context, out)
    }
}

/// Creates ACLs and returns the results in request order.
pub(crate) fn create(
    image: &MetadataImage,
    acls: &[AclBinding],
    context: &DecisionContext<'_>,
    out: &mut Vec<MetadataRecord>,
) -> Vec<Result<(), ApiError>> {
    let mut random = SeededRandom::new(context.seed);
    let mut requested: HashSet<&AclBinding> = HashSet::new();
    let mut results = Vec::with_capacity(acls.len());
    for acl in acls {
        let result = check(image, acl);
        if result.is_ok() && requested.insert(acl) && !image.acls.contains(acl) {
            let id = random.topic_id();
            let entry = AccessControlEntry { id, binding: acl.clone(), origin: None };
            out.push(MetadataRecord::AccessControlEntry(entry));
        }
        results.push(result);
    }
    if out.len() > RECORDS_PER_USER_OP_MAX {
        out.clear();
        let message = "Unable to perform excessively large batch operation.";
        results.fill(Err(ApiError::new(ErrorCode::PolicyViolation, message)));
    }
    results
}

impl AclBinding {
    /// Checks that a cluster with this metadata can store the ACL.
    ///
    /// # Errors
    /// The error that CreateAcls would return.
    pub fn validate(&self, image: &MetadataImage) -> Result<(), ApiError> {
        check(image, self)
    }
}

/// Validates an ACL with Kafka's checks, in the same order and with the same messages.
fn check(image: &MetadataImage, acl: &AclBinding) -> Result<(), ApiError> {
    let invalid = |message: String| Err(ApiError::new(ErrorCode::InvalidRequest, message));
    let resource_type = code_name(RESOURCE_TYPES, acl.resource_type);
    if resource_type == code_name(RESOURCE_TYPES, 0) || acl.resource_type == ANY {
        return invalid(format!("Invalid resourceType {resource_type}"));
    }
    if ![LITERAL, PREFIXED].contains(&acl.pattern_type) {
        return invalid(format!(
            "Invalid patternType {}",
            code_name(PATTERN_TYPES, acl.pattern_type)
        ));
    }
    let operation = code_name(OPERATIONS, acl.operation);
    if operation == code_name(OPERATIONS, 0) || acl.operation == ANY {
        return invalid(format!("Invalid operation {operation}"));
    }
    if ![DENY, ALLOW].contains(&acl.permission_type) {
        let permission = code_name(PERMISSION_TYPES, acl.permission_type);
        return invalid(format!("Invalid permissionType {permission}"));
    }
    if acl.resource_name.is_empty() {
        return invalid("Resource name should not be empty".to_owned());
    }
    if !acl.principal.contains(':') {
        return invalid(format!(
            "Could not parse principal from `{}` (no colon is present separating the principal type \
             from the principal name)",
            acl.principal
        ));
    }
    check_host(image, &acl.host)
}

fn check_host(image: &MetadataImage, host: &str) -> Result<(), ApiError> {
    if host.is_empty() {
        let message = "Host pattern cannot be null or empty";
        return Err(ApiError::new(ErrorCode::InvalidRequest, message));
    }
    if host == WILDCARD || !host.contains('/') {
        return Ok(());
    }
    if image.features.level(METADATA_VERSION) < METADATA_VERSION_CIDR {
        let message = "CIDR-based ACL host patterns require metadata version 4.4-IV1 or higher.";
        return Err(ApiError::new(ErrorCode::UnsupportedVersion, message));
    }
    let invalid = |reason| format!("Invalid CIDR notation '{host}': {reason}");
    HostPattern::range(host)
        .map(drop)
        .map_err(|reason| ApiError::new(ErrorCode::InvalidRequest, invalid(reason)))
}

/// Removes the permissions of deleted users, so that no new user inherits them. Deny ACLs stay, because the principal may have
/// other credentials, and so do the ACLs that a mirror maintains.
pub(super) fn remove_for_users(
    image: &MetadataImage,
    users: &BTreeSet<&str>,
    rules: &dyn ConfigRules,
    out: &mut Vec<MetadataRecord>,
) {
    // Otherwise, a resource that loses its last ACL would open to everyone.
    if !image.brokers.iter().all(|broker| broker.enforces(Restriction::DenyByDefault)) {
        return;
    }
    // `User:*` stands for all users.
    for user in users.iter().filter(|user| **user != WILDCARD && !rules.keeps_acls_of(user)) {
        let granted = image.acls.matching(&AclBindingFilter {
            resource_type: ANY,
            resource_name: None,
            pattern_type: ANY,
            principal: Some(format!("User:{user}").into()),
            host: None,
            operation: ANY,
            permission_type: ALLOW,
        });
        let own = granted.into_iter().filter(|entry| entry.origin.is_none());
        out.extend(own.map(|entry| MetadataRecord::RemoveAccessControlEntry { id: entry.id }));
    }
}

/// Deletes the ACLs that match any of the filters.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct DeleteAcls {
    pub filters: Vec<AclBindingFilter>,
}

impl Decide for DeleteAcls {
    type Outcome = Vec<Result<Vec<AclBinding>, ApiError>>;

    fn flags(&self) -> Flags {
        Flags::ACCESS
    }

    fn decide(&self, Decision { image, out, .. }: Decision<'_>) -> Self::Outcome {
        delete(image, &self.filters, out)
    }
}

/// Deletes ACLs and returns the matches of each filter, including those that another filter also matched.
fn delete(
    image: &MetadataImage,
    filters: &[AclBindingFilter],
    out: &mut Vec<MetadataRecord>,
) -> Vec<Result<Vec<AclBinding>, ApiError>> {
    let reject_all = |message: String| {
        let error = ApiError::new(ErrorCode::InvalidRequest, message);
        vec![Err(error); filters.len()]
    };
    let entries = image.acls.count();
    if filters.len().saturating_mul(entries) > COMPARISONS_MAX {
        let count = filters.len();
        return reject_all(format!("Too many filters for one request: {count} for {entries} acls"));
    }
    let mut removed: BTreeSet<Uuid> = BTreeSet::new();
    let mut results = Vec::with_capacity(filters.len());
    let mut matched = 0;
    for filter in filters {
        if let Err(error) = check_filter(filter) {
            results.push(Err(error));
            continue;
        }
        let matches = image.acls.matching(filter);
        // An ACL that matches several filters counts once for each of them.
        matched += matches.len();
        if matched > RECORDS_PER_USER_OP_MAX {
            return reject_all(format!(
                "Cannot remove more than {RECORDS_PER_USER_OP_MAX} acls in a single delete operation."
            ));
        }
        removed.extend(matches.iter().map(|entry| entry.id));
        results.push(Ok(matches.into_iter().map(|entry| entry.binding.clone()).collect()));
    }
    out.extend(removed.into_iter().map(|id| MetadataRecord::RemoveAccessControlEntry { id }));
    results
}

fn check_filter(filter: &AclBindingFilter) -> Result<(), ApiError> {
    let unknown = |message| Err(ApiError::new(ErrorCode::InvalidRequest, message));
    if filter.has_unknown_pattern() {
        return unknown("Unknown patternFilter.");
    }
    if filter.has_unknown_entry() {
        return unknown("Unknown entryFilter.");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::iter::repeat_n;

    use super::*;
    use crate::image::{LogPosition, apply};

    #[test]
    fn cidr_hosts_require_metadata_version() {
        let checked = |level| {
            let name = METADATA_VERSION.into();
            let finalized = [MetadataRecord::FeatureLevel { name, level }];
            let image = apply(&MetadataImage::default(), LogPosition::default(), &finalized);
            check_host(&image.unwrap(), "10.0.0.0/8").map_err(|error| error.to_string())
        };
        let expected = "UnsupportedVersion: CIDR-based ACL host patterns require metadata version \
                       4.4-IV1 or higher.";
        assert_eq!(checked(31), Err(expected.to_owned()));
        assert_eq!(checked(32), Ok(()));
    }

    #[test]
    fn delete_limits_matches_and_comparisons() {
        let binding = |number: usize| AclBinding {
            resource_type: 2,
            resource_name: number.to_string().into(),
            pattern_type: LITERAL,
            principal: "User:alice".into(),
            host: WILDCARD.into(),
            operation: 3,
            permission_type: ALLOW,
        };
        let acls = (0..RECORDS_PER_USER_OP_MAX / 2).map(binding).collect();
        let image = MetadataImage { acls, ..MetadataImage::default() };
        let any = AclBindingFilter {
            resource_type: ANY,
            resource_name: None,
            pattern_type: ANY,
            principal: None,
            host: None,
            operation: ANY,
            permission_type: ANY,
        };
        let nothing = AclBindingFilter { principal: Some("User:bob".into()), ..any.clone() };
        let removed = |filter: &AclBindingFilter, count| {
            let filters = Vec::from_iter(repeat_n(filter.clone(), count));
            let mut out = Vec::new();
            let results = delete(&image, &filters, &mut out);
            assert_eq!(results.len(), count);
            results[0].as_ref().map(|_| out.len()).map_err(|error| error.to_string())
        };
        assert_eq!(removed(&any, 2), Ok(RECORDS_PER_USER_OP_MAX / 2));
        let many =
            "InvalidRequest: Cannot remove more than 10000 acls in a single delete operation.";
        assert_eq!(removed(&any, 3), Err(many.to_owned()));
        let filters = "InvalidRequest: Too many filters for one request: 20001 for 5000 acls";
        assert_eq!(removed(&nothing, 20_001), Err(filters.to_owned()));
    }
}
