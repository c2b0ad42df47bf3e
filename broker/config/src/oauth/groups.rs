//! The claim of a token that lists the groups of its user.

use super::options::Options;
use super::strimzi::member_names;
use crate::error::ConfigError;
use crate::listener_keys::ListenerKeys;

const EXPECTED: &str = "expected a claim name or a path like $.realm_access.roles";

/// A claim whose values become `Group:NAME` principals.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupsClaim {
    /// The names of the enclosing objects, followed by the name of the claim. Empty if the path is not supported.
    pub path: Vec<String>,
    /// The separator of the groups if the claim is a string. With `None`, a string names one group.
    pub delimiter: Option<String>,
}

impl GroupsClaim {
    pub(super) fn read(keys: ListenerKeys<'_>) -> Result<Option<Self>, ConfigError> {
        const KEY: &str = "barnabas.oauth.groups.claim";
        let Some(text) = keys.text(KEY)? else { return Ok(None) };
        // Names like https://example.com/groups contain dots.
        let path = if text.starts_with(['$', '[']) { json_path(&text) } else { Some(vec![text]) };
        Ok(Some(Self { path: path.ok_or_else(|| keys.rejected(KEY, EXPECTED))?, delimiter: None }))
    }

    /// An unsupported path does not prevent startup, because Strimzi uses the option only for custom authorizers.
    pub(super) fn from_strimzi(options: &Options) -> Option<Self> {
        let path = json_path(options.get("oauth.groups.claim")?.trim()).unwrap_or_default();
        let delimiter = options.get("oauth.groups.claim.delimiter").unwrap_or(",");
        Some(Self { path, delimiter: Some(delimiter.to_owned()) })
    }
}

/// Parses a JSONPath that consists of member names and an optional final `[*]`.
fn json_path(text: &str) -> Option<Vec<String>> {
    let text = text.strip_prefix(['$', '@']).unwrap_or(text);
    let text = text.strip_prefix('.').unwrap_or(text);
    member_names(text.strip_suffix("[*]").unwrap_or(text)).filter(|path| !path.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_has_only_member_names() {
        for text in ["$.a.b", "a.b", "$['a']['b']", "$.a.b[*]"] {
            assert_eq!(json_path(text).unwrap(), ["a", "b"], "{text}");
        }
        for text in ["$", "$..a", "$.a[0]", "$.*.a", "$.a[?(@.b)]"] {
            assert_eq!(json_path(text), None, "{text}");
        }
    }
}
