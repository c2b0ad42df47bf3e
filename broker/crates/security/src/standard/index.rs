//! An index of ACLs by principal, resource type and name. The cost of a lookup does not depend on the ACLs of other
//! principals.
//!
//! An index is immutable. An update creates a copy that shares the unchanged parts.

use std::net::IpAddr;
use std::sync::Arc;

use broker_common::principal::Principal;
use controller::acl::{ALL_OPERATIONS, ALLOW, AclBinding, HostPattern, WILDCARD};
use controller::image::security::{AccessControlEntry, AclsImage};
use imbl::HashMap;

use super::by_name::{ByName, Left};
use crate::{Operation, ResourceType};

/// The ACLs of the cluster, indexed for authorization.
#[derive(Clone, Debug, Default)]
pub struct AclIndex {
    by_principal: HashMap<Principal, Kinds<Vec<Rule>>>,
    /// The ACLs for `User:*`.
    everybody: Kinds<Vec<Rule>>,
    /// The number of ACLs per resource pattern, across all principals.
    spoken_of: Kinds<usize>,
}

/// The principal and address to authorize.
#[derive(Clone, Copy, Debug)]
pub struct Client<'a> {
    pub principal: &'a Principal,
    pub address: IpAddr,
}

/// The result of an ACL lookup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Found<'a> {
    Acl(&'a AclBinding),
    /// The resource has ACLs, but none allows the operation.
    NoneAllows,
    /// No ACL matches the resource.
    NoAcl,
}

/// A small map keyed by the wire value of the resource type.
#[derive(Clone, Debug)]
struct Kinds<T: Clone>(Vec<(i8, ByName<T>)>);

/// An ACL with its host and operations already parsed.
#[derive(Clone, Debug)]
struct Rule {
    entry: Arc<AccessControlEntry>,
    host: HostPattern,
    operations: Operations,
}

/// A bit set of operations, indexed by their wire values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Operations(u32);

impl<T: Clone> Default for Kinds<T> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<T: Clone + Default> Kinds<T> {
    fn of(&self, kind: ResourceType) -> Option<&ByName<T>> {
        self.0.iter().find(|(code, _)| *code == kind.code()).map(|(_, by_name)| by_name)
    }

    fn change(&mut self, acl: &AclBinding, change: impl FnOnce(&mut T) -> Left) {
        let code = acl.resource_type;
        let at = self.0.iter().position(|(known, _)| *known == code).unwrap_or_else(|| {
            self.0.push((code, ByName::default()));
            self.0.len() - 1
        });
        let Some((_, by_name)) = self.0.get_mut(at) else { return };
        by_name.change(acl.pattern_type, &acl.resource_name, change);
        if by_name.is_empty() {
            self.0.remove(at);
        }
    }
}

impl AclIndex {
    /// Returns the index of `acls`, given that `self` is the index of `previous`.
    pub fn following(&self, previous: &AclsImage, acls: &AclsImage) -> Self {
        let mut next = self.clone();
        for (old, new) in acls.changes_since(previous) {
            if let Some(old) = old {
                next.remove(old);
            }
            if let Some(new) = new {
                next.add(new);
            }
        }
        next
    }

    /// Returns whether a literal ACL names exactly this resource.
    pub fn names(&self, kind: ResourceType, name: &str) -> bool {
        self.spoken_of.of(kind).is_some_and(|of| of.literal().contains_key(name))
    }

    fn add(&mut self, entry: &Arc<AccessControlEntry>) {
        let acl = &entry.binding;
        self.spoken_of.change(acl, |count| {
            *count += 1;
            Left::Something
        });
        let rule = Rule {
            entry: entry.clone(),
            host: HostPattern::new(&acl.host),
            operations: Operations::of(acl),
        };
        self.change_rules(acl, |rules| {
            rules.push(rule);
            Left::Something
        });
    }

    fn remove(&mut self, entry: &AccessControlEntry) {
        let acl = &entry.binding;
        self.spoken_of.change(acl, |count| {
            *count = count.saturating_sub(1);
            if *count == 0 { Left::Nothing } else { Left::Something }
        });
        self.change_rules(acl, |rules| {
            rules.retain(|rule| rule.entry.id != entry.id);
            if rules.is_empty() { Left::Nothing } else { Left::Something }
        });
    }

    fn change_rules(&mut self, acl: &AclBinding, change: impl FnOnce(&mut Vec<Rule>) -> Left) {
        // Ignore a principal without a type. Kafka rejects such ACLs, but older versions accepted them.
        let Some(principal) = Principal::parse(&acl.principal) else { return };
        if *principal.kind == *Principal::USER && *principal.name == *WILDCARD {
            self.everybody.change(acl, change);
            return;
        }
        let rules = self.by_principal.entry(principal.clone()).or_default();
        rules.change(acl, change);
        if rules.0.is_empty() {
            self.by_principal.remove(&principal);
        }
    }

    /// Returns the ACLs of this principal and of `User:*` for a resource type.
    fn said_of(
        &self,
        principal: &Principal,
        kind: ResourceType,
    ) -> impl Iterator<Item = &ByName<Vec<Rule>>> + Clone {
        let own = self.by_principal.get(principal).and_then(|kinds| kinds.of(kind));
        own.into_iter().chain(self.everybody.of(kind))
    }

    /// Finds the ACL that decides an operation on a resource. DENY takes precedence over ALLOW.
    pub fn find(
        &self,
        client: Client<'_>,
        operation: Operation,
        kind: ResourceType,
        name: &str,
    ) -> Found<'_> {
        let mut allowing = None;
        for said in self.said_of(client.principal, kind) {
            for rule in said.of(name).flatten().filter(|rule| rule.speaks_of(client, operation)) {
                if rule.denies() {
                    return Found::Acl(&rule.entry.binding);
                }
                allowing = Some(&rule.entry.binding);
            }
        }
        let is_spoken_of =
            || self.spoken_of.of(kind).is_some_and(|of| of.of(name).next().is_some());
        match allowing {
            Some(acl) => Found::Acl(acl),
            None if is_spoken_of() => Found::NoneAllows,
            None => Found::NoAcl,
        }
    }

    /// Returns whether the operation may be allowed on some resource of this type, like Kafka's
    /// `authorizeByResourceType`: an ACL allows it explicitly, and no DENY covers that ACL's whole pattern.
    pub fn allows_any(&self, client: Client<'_>, operation: Operation, kind: ResourceType) -> bool {
        let said = self.said_of(client.principal, kind);
        let has = |rules: &Vec<Rule>, denies: bool| {
            let mut rules = rules.iter().filter(|rule| rule.denies() == denies);
            rules.any(|rule| rule.names(operation) && rule.host.contains(client.address))
        };
        let denies = |rules: &Vec<Rule>| has(rules, true);
        if said.clone().filter_map(ByName::of_all).any(denies) {
            return false;
        }
        if said.clone().filter_map(ByName::of_all).any(|rules| has(rules, false)) {
            return true;
        }
        let denied_by_prefix =
            |name: &str| said.clone().any(|said| said.prefixes_of(name).any(denies));
        let denied_by_name =
            |name: &str| said.clone().filter_map(|said| said.literal().get(name)).any(denies);
        said.clone().any(|one| {
            let mut literal = one.literal().iter().filter(|(_, rules)| has(rules, false));
            let mut prefixed = one.prefixed().iter().filter(|(_, rules)| has(rules, false));
            literal.any(|(name, _)| !denied_by_name(name) && !denied_by_prefix(name))
                || prefixed.any(|(name, _)| !denied_by_prefix(name))
        })
    }
}

impl Rule {
    fn speaks_of(&self, client: Client<'_>, operation: Operation) -> bool {
        self.operations.contains(operation) && self.host.contains(client.address)
    }

    /// Any permission type other than ALLOW denies, including types from newer releases.
    fn denies(&self) -> bool {
        self.entry.binding.permission_type != ALLOW
    }

    /// Returns whether the ACL covers `operation` explicitly rather than by implication.
    fn names(&self, operation: Operation) -> bool {
        [ALL_OPERATIONS, operation.code()].contains(&self.entry.binding.operation)
    }
}

impl Operations {
    /// Returns the operations that an ACL covers. Allowing Read, Write, Delete or Alter implies Describe, and allowing
    /// AlterConfigs implies DescribeConfigs. DENY implies nothing.
    fn of(acl: &AclBinding) -> Self {
        let bit = |operation: Operation| 1_u32 << operation.code();
        if acl.operation == ALL_OPERATIONS {
            return Self(u32::MAX);
        }
        let own = u32::try_from(acl.operation).ok().and_then(|code| 1_u32.checked_shl(code));
        let own = own.unwrap_or_default();
        let seeing = [Operation::Read, Operation::Write, Operation::Delete, Operation::Alter];
        let implied = if acl.permission_type != ALLOW {
            0
        } else if seeing.map(bit).contains(&own) {
            bit(Operation::Describe)
        } else if own == bit(Operation::AlterConfigs) {
            bit(Operation::DescribeConfigs)
        } else {
            0
        };
        Self(own | implied)
    }

    fn contains(self, operation: Operation) -> bool {
        self.0 & 1 << operation.code() != 0
    }
}
