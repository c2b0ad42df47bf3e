//! Security metadata: ACLs, SCRAM credentials and delegation tokens.
//!
//! Enumerations are stored as Kafka's numeric codes and are not interpreted here. [`crate::acl`] defines the ACL codes.

use std::fmt;
use std::sync::Arc;

use imbl::ordmap::DiffItem;
use imbl::{OrdMap, OrdSet};
use protocol_codec::Uuid;
use serde::{Deserialize, Serialize};

use super::is_default;

use super::ApplyError;
use crate::acl::{AclBinding, AclBindingFilter};

/// An access control entry, as in Kafka's `AccessControlEntryRecord`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AccessControlEntry {
    pub id: Uuid,
    pub binding: AclBinding,
    /// The mirror that copied the ACL, and may remove it again.
    #[serde(default, skip_serializing_if = "is_default")]
    pub origin: Option<AclOrigin>,
}

/// Identifies a mirror. A mirror that is created again with the same name and source continues to own its ACLs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AclOrigin {
    pub mirror: Arc<str>,
    pub source_cluster_id: Arc<str>,
}

/// A user's SCRAM credential for one mechanism (RFC 5802).
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ScramCredential {
    pub user: Arc<str>,
    /// 1: SCRAM-SHA-256, 2: SCRAM-SHA-512.
    pub mechanism: i8,
    pub salt: Vec<u8>,
    pub stored_key: Vec<u8>,
    pub server_key: Vec<u8>,
    pub iterations: i32,
}

/// A delegation token. Its HMAC is not stored, but derived from the token ID and the cluster's secret key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DelegationToken {
    pub token_id: Arc<str>,
    pub owner: Arc<str>,
    pub requester: Arc<str>,
    pub renewers: Vec<Arc<str>>,
    pub issue_timestamp_ms: i64,
    pub max_timestamp_ms: i64,
    pub expiration_timestamp_ms: i64,
    /// Whether the requester authenticated as a user in the JAAS configuration, usually with SASL/PLAIN. The controller
    /// does not see that configuration, so each broker checks that the user still exists.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_from_jaas_user: bool,
}

/// The maximum number of deleted credentials to remember. Dropping one matters only if its user is still in the
/// configuration of a node.
const REMOVED_MAX: usize = 100_000;

/// The estimated memory of a delegation token, and of each principal in it, apart from the principals' names.
const TOKEN_OVERHEAD_BYTES: usize = 224;
const PRINCIPAL_OVERHEAD_BYTES: usize = 48;

/// All access control entries. Each map contains the same entries.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct AclsImage {
    by_id: OrdMap<Uuid, Arc<AccessControlEntry>>,
    /// By principal and then by resource name.
    by_principal: AclsByNames,
    /// By resource name and then by principal.
    by_resource: AclsByNames,
}

/// ACLs by two of their names and their ID.
#[derive(Clone, Debug, Default, PartialEq)]
struct AclsByNames(OrdMap<AclKey, Arc<AccessControlEntry>>);

type AclKey = (Arc<str>, Arc<str>, Uuid);

/// All SCRAM credentials by user and mechanism.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ScramImage {
    by_user: OrdMap<(Arc<str>, i8), Arc<ScramCredential>>,
    /// The credentials that were deleted and not recreated.
    removed: OrdSet<(Arc<str>, i8)>,
    /// The number of credentials with each mechanism and shape.
    shapes: OrdMap<(i8, ScramShape), usize>,
}

/// The non-random properties of a credential that an unauthenticated client learns by sending the user name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ScramShape {
    pub iterations: i32,
    /// `None` for a salt in the format of Kafka's tools: 130 random bits in base 36.
    pub salt_bytes: Option<usize>,
}

/// All delegation tokens by id.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct DelegationTokensImage {
    by_id: OrdMap<Arc<str>, Arc<DelegationToken>>,
    /// Requesters without tokens have no entry.
    bytes_by_requester: OrdMap<Arc<str>, usize>,
    bytes: usize,
}

impl ScramCredential {
    /// Returns the properties of this credential that an unauthenticated client can observe.
    pub fn shape(&self) -> ScramShape {
        let is_digit = |byte: &u8| byte.is_ascii_digit() || byte.is_ascii_lowercase();
        // Only one in 36^4 of Kafka's salts is shorter.
        let is_kafka_format =
            (22..=26).contains(&self.salt.len()) && self.salt.iter().all(is_digit);
        let salt_bytes = (!is_kafka_format).then_some(self.salt.len());
        ScramShape { iterations: self.iterations, salt_bytes }
    }
}

/// Omits the keys and the salt, so that they never reach a log.
impl fmt::Debug for ScramCredential {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ScramCredential")
            .field("user", &self.user)
            .field("mechanism", &self.mechanism)
            .field("iterations", &self.iterations)
            .finish_non_exhaustive()
    }
}

/// Builds an image from bindings that are not in the metadata, with sequential IDs.
impl FromIterator<AclBinding> for AclsImage {
    fn from_iter<I: IntoIterator<Item = AclBinding>>(bindings: I) -> Self {
        let mut acls = Self::default();
        for (number, binding) in (1_u128..).zip(bindings) {
            let id = Uuid::from_bytes(number.to_be_bytes());
            acls.set(&AccessControlEntry { id, binding, origin: None });
        }
        acls
    }
}

impl AccessControlEntry {
    fn principal_key(&self) -> AclKey {
        (self.binding.principal.clone(), self.binding.resource_name.clone(), self.id)
    }

    fn resource_key(&self) -> AclKey {
        (self.binding.resource_name.clone(), self.binding.principal.clone(), self.id)
    }
}

impl AclsByNames {
    /// Returns the ACLs with this first name, and with the second one if it is given.
    fn find<'a>(
        &'a self,
        first: &Arc<str>,
        second: Option<&Arc<str>>,
    ) -> impl Iterator<Item = &'a Arc<AccessControlEntry>> {
        let start: AclKey = (first.clone(), second.cloned().unwrap_or_default(), Uuid::ZERO);
        self.0.range(start..).map_while(move |(key, entry)| {
            (key.0 == *first && second.is_none_or(|second| key.1 == *second)).then_some(entry)
        })
    }
}

impl AclsImage {
    /// Returns the number of ACLs.
    pub fn count(&self) -> usize {
        self.by_id.len()
    }

    /// Returns the ACL with this ID.
    pub fn get(&self, id: &Uuid) -> Option<&Arc<AccessControlEntry>> {
        self.by_id.get(id)
    }

    /// Returns whether an ACL has exactly this binding.
    pub fn contains(&self, binding: &AclBinding) -> bool {
        let mut similar = self.by_principal.find(&binding.principal, Some(&binding.resource_name));
        similar.any(|entry| entry.binding == *binding)
    }

    /// Returns the ACLs that match `filter`, in ID order. It visits all ACLs only if the filter has neither a principal nor
    /// an exact resource name.
    pub fn matching(&self, filter: &AclBindingFilter) -> Vec<&Arc<AccessControlEntry>> {
        let is_match = |entry: &&Arc<AccessControlEntry>| filter.matches(&entry.binding);
        let mut found: Vec<_> = match (&filter.principal, filter.exact_name()) {
            (Some(user), name) => self.by_principal.find(user, name).filter(is_match).collect(),
            (None, Some(name)) => self.by_resource.find(name, None).filter(is_match).collect(),
            (None, None) => self.iter().filter(is_match).collect(),
        };
        found.sort_unstable_by_key(|entry| entry.id);
        found
    }

    /// Returns all ACLs in ID order.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<AccessControlEntry>> {
        self.by_id.values()
    }

    /// Returns the old and new entry of each ACL that changed since `previous`. `None` marks a creation or deletion.
    pub fn changes_since<'a>(
        &'a self,
        previous: &'a Self,
    ) -> impl Iterator<Item = (Option<&'a Arc<AccessControlEntry>>, Option<&'a Arc<AccessControlEntry>>)>
    {
        previous.by_id.diff(&self.by_id).map(|item| match item {
            DiffItem::Add(_, new) => (None, Some(new)),
            DiffItem::Update { old: (_, old), new: (_, new) } => (Some(old), Some(new)),
            DiffItem::Remove(_, old) => (Some(old), None),
        })
    }

    pub(super) fn set(&mut self, entry: &AccessControlEntry) {
        let entry = Arc::new(entry.clone());
        if let Some(replaced) = self.by_id.insert(entry.id, entry.clone()) {
            self.remove_from_indexes(&replaced);
        }
        self.by_principal.0.insert(entry.principal_key(), entry.clone());
        self.by_resource.0.insert(entry.resource_key(), entry);
    }

    pub(super) fn remove(&mut self, id: &Uuid) -> Result<(), ApplyError> {
        let entry = self.by_id.remove(id).ok_or(ApplyError::UnknownAcl(*id))?;
        self.remove_from_indexes(&entry);
        Ok(())
    }

    fn remove_from_indexes(&mut self, entry: &AccessControlEntry) {
        self.by_principal.0.remove(&entry.principal_key());
        self.by_resource.0.remove(&entry.resource_key());
    }
}

impl ScramImage {
    /// Returns a user's credential for a mechanism.
    pub fn get(&self, user: &str, mechanism: i8) -> Option<&Arc<ScramCredential>> {
        self.by_user.get(&(user.into(), mechanism))
    }

    /// Returns the users and mechanisms whose credentials were deleted since `before`.
    pub fn removed_since(&self, before: &Self) -> Vec<(Arc<str>, i8)> {
        let removed = before.by_user.diff(&self.by_user).filter_map(|item| match item {
            DiffItem::Remove(key, _) => Some(key.clone()),
            DiffItem::Add(..) | DiffItem::Update { .. } => None,
        });
        removed.collect()
    }

    /// Returns all credentials, ordered by user and mechanism.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<ScramCredential>> {
        self.by_user.values()
    }

    /// Returns all credentials of a user, ordered by mechanism.
    pub fn for_user(&self, user: &str) -> impl Iterator<Item = &Arc<ScramCredential>> {
        let user: Arc<str> = Arc::from(user);
        let range = (user.clone(), i8::MIN)..=(user, i8::MAX);
        self.by_user.range(range).map(|(_, credential)| credential)
    }

    /// Returns whether the user's credential for this mechanism was deleted. If so, a password for that user in a
    /// node's configuration must not restore access.
    pub fn is_removed(&self, user: &str, mechanism: i8) -> bool {
        self.removed.contains(&(user.into(), mechanism))
    }

    /// Returns the users and mechanisms whose credentials were deleted and not recreated.
    pub fn removed(&self) -> impl Iterator<Item = &(Arc<str>, i8)> {
        self.removed.iter()
    }

    /// Returns the distinct shapes of the credentials for a mechanism.
    pub fn shapes(&self, mechanism: i8) -> impl Iterator<Item = ScramShape> {
        let least = ScramShape { iterations: i32::MIN, salt_bytes: None };
        let from = self.shapes.range((mechanism, least)..);
        from.take_while(move |((of, _), _)| *of == mechanism).map(|((_, shape), _)| *shape)
    }

    pub(crate) fn set(&mut self, credential: &ScramCredential) {
        let key = (credential.user.clone(), credential.mechanism);
        self.removed.remove(&key);
        *self.shapes.entry((credential.mechanism, credential.shape())).or_default() += 1;
        if let Some(before) = self.by_user.insert(key, Arc::new(credential.clone())) {
            self.decrement_shape_count(&before);
        }
    }

    /// Deletes a credential. As in Kafka, it need not exist. The deletion is still remembered, because this is how a
    /// snapshot stores deleted credentials.
    pub(super) fn remove(&mut self, user: &Arc<str>, mechanism: i8) {
        let key = (user.clone(), mechanism);
        if let Some(before) = self.by_user.remove(&key) {
            self.decrement_shape_count(&before);
        }
        if self.removed.len() >= REMOVED_MAX
            && !self.removed.contains(&key)
            && let Some(other) = self.removed.get_min().cloned()
        {
            self.removed.remove(&other);
        }
        self.removed.insert(key);
    }

    fn decrement_shape_count(&mut self, credential: &ScramCredential) {
        let key = (credential.mechanism, credential.shape());
        let others = self.shapes.get(&key).map_or(0, |count| count - 1);
        if others == 0 {
            self.shapes.remove(&key);
        } else {
            self.shapes.insert(key, others);
        }
    }
}

impl DelegationToken {
    /// Returns whether the token is past its expiry time or its maximum lifetime.
    pub fn is_expired(&self, now_ms: i64) -> bool {
        self.max_timestamp_ms < now_ms || self.expiration_timestamp_ms < now_ms
    }

    /// Returns whether `principal` is the owner or a renewer, which may renew and expire the token.
    pub fn is_managed_by(&self, principal: &str) -> bool {
        *self.owner == *principal || self.renewers.iter().any(|renewer| **renewer == *principal)
    }

    /// Returns the accounted size in bytes of a token that names these principals.
    pub fn size_of<'a>(principals: impl IntoIterator<Item = &'a str>) -> usize {
        let sizes = principals.into_iter().map(|name| PRINCIPAL_OVERHEAD_BYTES + name.len());
        TOKEN_OVERHEAD_BYTES + sizes.sum::<usize>()
    }

    pub(crate) fn size(&self) -> usize {
        let principals = [&self.owner, &self.requester].into_iter().chain(&self.renewers);
        Self::size_of(principals.map(|principal| &**principal))
    }
}

impl DelegationTokensImage {
    /// Returns the token with this ID.
    pub fn get(&self, token_id: &str) -> Option<&Arc<DelegationToken>> {
        self.by_id.get(token_id)
    }

    /// Returns all tokens in ID order.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<DelegationToken>> {
        self.by_id.values()
    }

    /// Returns the tokens that this image has and `other` lacks, in ID order.
    pub fn missing_in<'a>(
        &'a self,
        other: &'a Self,
    ) -> impl Iterator<Item = &'a Arc<DelegationToken>> {
        self.by_id.diff(&other.by_id).filter_map(|item| match item {
            DiffItem::Remove(_, token) => Some(token),
            DiffItem::Add(..) | DiffItem::Update { .. } => None,
        })
    }

    /// Returns the accounted size of all tokens, in bytes.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the accounted size of the tokens that `requester` created, in bytes.
    pub fn bytes_of(&self, requester: &str) -> usize {
        self.bytes_by_requester.get(requester).copied().unwrap_or(0)
    }

    pub(super) fn set(&mut self, token: &DelegationToken) {
        self.remove(&token.token_id);
        self.bytes += token.size();
        *self.bytes_by_requester.entry(token.requester.clone()).or_default() += token.size();
        self.by_id.insert(token.token_id.clone(), Arc::new(token.clone()));
    }

    /// Removes a token. As in Kafka, removing a missing token has no effect.
    pub(super) fn remove(&mut self, token_id: &Arc<str>) {
        let Some(token) = self.by_id.remove(token_id) else { return };
        self.bytes -= token.size();
        let remaining = self.bytes_of(&token.requester) - token.size();
        if remaining == 0 {
            self.bytes_by_requester.remove(&token.requester);
        } else {
            self.bytes_by_requester.insert(token.requester.clone(), remaining);
        }
    }
}
