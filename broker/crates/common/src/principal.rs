//! Who somebody is to the authorizer: a kind and a name, `User:alice` as text.

use std::fmt;
use std::sync::Arc;

/// Who sends the requests of a connection. PLAINTEXT listeners know nobody by name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Principal {
    pub kind: Arc<str>,
    pub name: Arc<str>,
}

impl Principal {
    /// The kind of all who log in.
    pub const USER: &str = "User";

    /// Reads `User:alice`, as settings and ACLs must have it. `None`: it has no kind.
    pub fn parse(text: &str) -> Option<Self> {
        let (kind, name) = text.split_once(':')?;
        Some(Self { kind: kind.into(), name: name.into() })
    }

    /// Reads `User:alice`, and `alice` as the user of this name.
    pub fn parse_or_user(text: &str) -> Self {
        Self::parse(text).unwrap_or_else(|| Self::user(text))
    }

    /// `User:NAME`.
    pub fn user(name: &str) -> Self {
        Self { kind: Self::USER.into(), name: name.into() }
    }

    /// `User:ANONYMOUS`.
    pub fn anonymous() -> Self {
        Self::user("ANONYMOUS")
    }
}

impl fmt::Display for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.kind, self.name)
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
}
