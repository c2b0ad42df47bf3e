//! Principals: a type and a name, written as `User:alice`.

use std::fmt;
use std::ops::Deref;
use std::sync::Arc;

/// The identity of a connection (Kafka's `KafkaPrincipal`). On PLAINTEXT listeners it is `User:ANONYMOUS`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Principal {
    pub kind: Arc<str>,
    pub name: Arc<str>,
}

impl Principal {
    /// The principal type of all authenticated clients.
    pub const USER: &str = "User";

    /// Parses `User:alice`, the form that configs and ACLs require. Returns `None` if the type is missing.
    pub fn parse(text: &str) -> Option<Self> {
        let (kind, name) = text.split_once(':')?;
        Some(Self { kind: kind.into(), name: name.into() })
    }

    /// Parses `User:alice`, and treats a bare `alice`, `oidc:alice` or `spiffe://example.org/billing` as a user.
    pub fn parse_or_user(text: &str) -> Self {
        Self::parse(text)
            .filter(|parsed| &*parsed.kind != "spiffe" || !parsed.name.starts_with("//"))
            .filter(|parsed| &*parsed.kind != "oidc")
            .unwrap_or_else(|| Self::user(text))
    }

    /// Returns `User:NAME`.
    pub fn user(name: &str) -> Self {
        Self { kind: Self::USER.into(), name: name.into() }
    }

    /// Returns `User:ANONYMOUS`.
    pub fn anonymous() -> Self {
        Self::user("ANONYMOUS")
    }
}

impl fmt::Display for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.kind, self.name)
    }
}

/// The groups that a user belongs to, as sorted `Group:NAME` principals. Clones share the list.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Groups(Option<Arc<[Principal]>>);

impl Groups {
    /// The name of the group that has the deny ACLs of all groups.
    pub const UNKNOWN: &str = "(unknown)";

    /// Returns the groups of a user who may be a member of any group.
    pub fn unknown() -> Self {
        Self::new([Self::UNKNOWN])
    }

    /// Returns the groups with these names, which do not include `Group:`. Empty and repeated names are ignored.
    pub fn new(names: impl IntoIterator<Item = impl AsRef<str>>) -> Self {
        let kind: Arc<str> = "Group".into();
        let mut groups: Vec<Principal> = names
            .into_iter()
            .map(|name| Principal { kind: kind.clone(), name: name.as_ref().into() })
            .collect();
        groups.retain(|group| !group.name.is_empty());
        groups.sort_unstable();
        groups.dedup();
        Self((!groups.is_empty()).then(|| groups.into()))
    }

    /// Returns the names, without `Group:`.
    pub fn names(&self) -> Vec<String> {
        self.iter().map(|group| group.name.to_string()).collect()
    }
}

impl Deref for Groups {
    type Target = [Principal];

    fn deref(&self) -> &[Principal] {
        self.0.as_deref().unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_colon_ends_the_kind() {
        let carol = Principal { kind: "Group".into(), name: "a:b".into() };
        assert_eq!(Principal::parse("Group:a:b"), Some(carol.clone()));
        assert_eq!(Principal::parse_or_user("Group:a:b"), carol);
        assert_eq!(Principal::parse("alice"), None);
        assert_eq!(Principal::parse_or_user("alice").to_string(), "User:alice");
    }

    #[test]
    fn a_spiffe_id_is_a_user() {
        for text in ["spiffe://a/b", "User:spiffe://a/b"] {
            assert_eq!(Principal::parse_or_user(text), Principal::user("spiffe://a/b"));
        }
    }
}
