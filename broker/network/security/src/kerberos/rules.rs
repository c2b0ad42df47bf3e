//! `sasl.kerberos.principal.to.local.rules`: maps a Kerberos principal to a username, as Kafka does.

use fancy_regex::Regex;

use super::gss::KerberosError;
use crate::tls::mapping::{JavaRegex, MappingError, RuleError};

const KEY: &str = "sasl.kerberos.principal.to.local.rules";

/// The syntax of a rule other than `DEFAULT`.
const SYNTAX: &str = concat!(
    r"\ARULE:\[(?<components>[0-9]+):(?<format>[^\]]*)\]",
    r"(?:\((?<filter>[^)]*)\))?",
    r"(?:s/(?<pattern>[^/]*)/(?<replacement>[^/]*)/(?<all>g)?)?",
    r"/?(?<case>[LU])?\z",
);

/// Rules in the order in which they are tried.
#[derive(Debug)]
pub struct NameRules(Vec<Rule>);

#[derive(Debug)]
enum Rule {
    /// Uses the first component of a principal in the default realm.
    Default,
    Rewrite(Box<Rewrite>),
}

#[derive(Debug)]
struct Rewrite {
    /// The number of components that a principal must have.
    components: usize,
    /// The initial name, in which `$0` is the realm, and `$1` and `$2` are the components.
    format: String,
    filter: Option<JavaRegex>,
    pattern: Option<JavaRegex>,
    replacement: String,
    replacements_max: usize,
    change_case: fn(&str) -> String,
}

impl NameRules {
    /// Parses the entries of the config.
    ///
    /// # Errors
    /// A rule or one of its regular expressions is invalid.
    pub fn parse(rules: &[String]) -> Result<Self, KerberosError> {
        let parse = |rule: &String| match rule.as_str() {
            "DEFAULT" => Ok(Rule::Default),
            rule => Rewrite::parse(rule).map(|rewrite| Rule::Rewrite(Box::new(rewrite))),
        };
        rules.iter().map(parse).collect::<Result<_, _>>().map(Self)
    }

    /// Returns the username for `NAME@REALM` or `NAME/HOST@REALM`.
    ///
    /// # Errors
    /// The principal has another form, no rule matches, or the result still contains `/` or `@`.
    pub fn apply(&self, principal: &str, default_realm: &str) -> Result<String, KerberosError> {
        let (name, realm) = principal.split_once('@').unwrap_or_default();
        let parts: Vec<&str> = [realm].into_iter().chain(name.split('/')).collect();
        // A backslash escapes a separator inside a component, which a rule would mistake for a real one.
        if name.is_empty() || parts.len() > 3 || realm.contains(['/', '@']) || name.contains('\\') {
            return Err(KerberosError::new(format!(
                "expected NAME@REALM or NAME/HOST@REALM, but the principal is {principal}"
            )));
        }
        for rule in &self.0 {
            let user = match rule {
                Rule::Default => {
                    name.split('/').next().filter(|_| realm == default_realm).map(str::to_owned)
                }
                Rule::Rewrite(rewrite) => rewrite.apply(&parts)?,
            };
            let Some(user) = user else { continue };
            if user.contains(['/', '@']) {
                return Err(KerberosError::new(format!(
                    "{KEY} maps {principal} to {user}, but a username must not contain / or @"
                )));
            }
            return Ok(user);
        }
        Err(KerberosError::new(format!(
            "no rule of {KEY} matches {principal} (the default realm is {default_realm:?})"
        )))
    }
}

impl Rewrite {
    fn parse(rule: &str) -> Result<Self, KerberosError> {
        let invalid = || {
            KerberosError::new(format!(
                "{KEY}: {rule:?} is not a valid rule; expected DEFAULT or \
                 RULE:[n:format](filter)s/pattern/replacement/ with an optional g, and /L or /U"
            ))
        };
        let syntax = Regex::new(SYNTAX).map_err(|_| invalid())?;
        let parts = syntax.captures(rule).ok().flatten().ok_or_else(invalid)?;
        let part = |name: &str| parts.name(name).map(|part| part.as_str());
        let regex = |name: &str| {
            let compiled = part(name).map(JavaRegex::new).transpose();
            compiled.map_err(|error: RuleError| KerberosError::new(format!("{KEY}: {error}")))
        };
        Ok(Self {
            components: part("components")
                .and_then(|text| text.parse().ok())
                .ok_or_else(invalid)?,
            format: part("format").unwrap_or_default().to_owned(),
            filter: regex("filter")?,
            pattern: regex("pattern")?,
            replacement: part("replacement").unwrap_or_default().to_owned(),
            replacements_max: if part("all").is_some() { usize::MAX } else { 1 },
            change_case: match part("case") {
                Some("L") => str::to_lowercase,
                Some("U") => str::to_uppercase,
                _ => str::to_owned,
            },
        })
    }

    /// Returns `None` if the rule does not match. `parts` has the realm, followed by the components.
    fn apply(&self, parts: &[&str]) -> Result<Option<String>, KerberosError> {
        if parts.len() - 1 != self.components {
            return Ok(None);
        }
        let failed = |error| {
            KerberosError::new(match error {
                MappingError::Replacement { replacement, reason } => {
                    format!("the replacement {replacement:?} of {KEY} cannot be used: {reason}")
                }
                _ => format!("a rule of {KEY} exceeds the backtracking limit"),
            })
        };
        let mut name = self.expand(parts).ok_or_else(|| {
            let format = &self.format;
            let last = self.components;
            KerberosError::new(format!("the format {format:?} of {KEY} may use only $0 to ${last}"))
        })?;
        if let Some(filter) = &self.filter
            && !filter.matches(&name).map_err(failed)?
        {
            return Ok(None);
        }
        if let Some(pattern) = &self.pattern {
            name =
                pattern.replace(&name, &self.replacement, self.replacements_max).map_err(failed)?;
        }
        Ok(Some((self.change_case)(&name)))
    }

    fn expand(&self, parts: &[&str]) -> Option<String> {
        let mut pieces = self.format.split('$');
        let mut name = pieces.next()?.to_owned();
        for piece in pieces {
            let text = piece.trim_start_matches(|c: char| c.is_ascii_digit());
            let index: usize = piece.strip_suffix(text)?.parse().ok()?;
            name.push_str(parts.get(index)?);
            name.push_str(text);
        }
        Some(name)
    }
}
