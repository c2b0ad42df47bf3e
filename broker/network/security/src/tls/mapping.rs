//! `ssl.principal.mapping.rules`: maps the distinguished name (DN) of a certificate to a username, exactly as Kafka
//! does.
//!
//! The rules use Java's regex and replacement semantics. A rule must match the whole DN, and then replaces every
//! occurrence, so `.*` matches twice.

use fancy_regex::{Regex, RegexBuilder};

use self::translate::{Unsupported, translate};

mod java;
mod translate;

/// The regex backtracking limit per DN, which is untrusted input.
const BACKTRACKS_MAX: usize = 100_000;

/// The grammar of one rule, as Kafka parses it.
const RULE: &str = r"(DEFAULT)|RULE:((\\.|[^\\/])*)/((\\.|[^\\/])*)/([LU]?).*?|(.*?)";

/// Rules in the order in which they are tried.
#[derive(Debug)]
pub(super) struct MappingRules(Vec<Rule>);

#[derive(Debug)]
enum Rule {
    /// Uses the DN unchanged.
    Default,
    Rewrite(Box<Rewrite>),
}

#[derive(Debug)]
struct Rewrite {
    expression: JavaRegex,
    replacement: String,
    case: Case,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Case {
    Unchanged,
    Lower,
    Upper,
}

/// The reason why `ssl.principal.mapping.rules` is invalid.
#[derive(Debug, thiserror::Error)]
pub enum RuleError {
    #[error(
        "{0:?} is not a valid rule; expected DEFAULT or RULE:expression/replacement/ with an optional L or U suffix"
    )]
    Syntax(String),
    #[error("the expression of RULE:{0}: {1}")]
    Expression(String, Box<fancy_regex::Error>),
    #[error("the expression of RULE:{0}: {1}")]
    Unsupported(String, Unsupported),
}

/// The reason why a DN cannot be mapped to a username.
#[derive(Debug, thiserror::Error, PartialEq, Eq)]
pub enum MappingError {
    #[error("no rule of ssl.principal.mapping.rules matches {0}")]
    NoMatch(String),
    #[error(
        "the replacement {replacement:?} of ssl.principal.mapping.rules cannot be used: {reason}"
    )]
    Replacement { replacement: String, reason: &'static str },
    #[error("a rule of ssl.principal.mapping.rules exceeds the backtracking limit for {0}")]
    TooLong(String),
}

impl MappingRules {
    pub(super) fn parse(text: &str) -> Result<Self, RuleError> {
        let compile = |pattern: &str| {
            Regex::new(pattern).map_err(|error| RuleError::Expression(pattern.into(), error.into()))
        };
        let splitter = compile(&format!(r"\s*({RULE})\s*(,\s*|$)"))?;
        let parser = compile(&format!(r"\A(?:{RULE})"))?;
        let mut rules = Vec::new();
        for found in splitter.captures_iter(text.trim()) {
            let Some(rule) = found.ok().and_then(|found| found.get(1)) else { continue };
            let rule = rule.as_str();
            let parts = parser.captures(rule).ok().flatten();
            let parts = parts.filter(|parts| parts.get(0).is_some_and(|all| all.as_str() == rule));
            let parts = parts.ok_or_else(|| RuleError::Syntax(rule.to_owned()))?;
            if parts.get(1).is_some() {
                rules.push(Rule::Default);
            } else if let Some(expression) = parts.get(2) {
                let part = |at| parts.get(at).map_or("", |part| part.as_str());
                let rewrite = Rewrite::new(expression.as_str(), part(4), part(6))?;
                rules.push(Rule::Rewrite(Box::new(rewrite)));
            }
        }
        Ok(Self(rules))
    }

    /// Maps a DN to a username.
    pub(super) fn apply(&self, name: &str) -> Result<String, MappingError> {
        for rule in &self.0 {
            match rule {
                Rule::Default => return Ok(name.to_owned()),
                Rule::Rewrite(rewrite) => {
                    if let Some(short) = rewrite.apply(name)? {
                        return Ok(short);
                    }
                }
            }
        }
        Err(MappingError::NoMatch(name.to_owned()))
    }
}

impl Rewrite {
    fn new(expression: &str, replacement: &str, case: &str) -> Result<Self, RuleError> {
        let expression = JavaRegex::new(expression)?;
        let groups = expression.part.captures_len().saturating_sub(1);
        Ok(Self {
            expression,
            replacement: java::escape_unknown_groups(replacement, groups),
            case: match case {
                "L" => Case::Lower,
                "U" => Case::Upper,
                _ => Case::Unchanged,
            },
        })
    }

    fn apply(&self, name: &str) -> Result<Option<String>, MappingError> {
        if !self.expression.matches(name)? {
            return Ok(None);
        }
        let short = self.expression.replace(name, &self.replacement, usize::MAX)?;
        Ok(Some(match self.case {
            Case::Unchanged => short,
            Case::Lower => short.to_lowercase(),
            Case::Upper => short.to_uppercase(),
        }))
    }
}

/// A regular expression with Java's syntax and semantics.
#[derive(Debug)]
pub(crate) struct JavaRegex {
    /// Matches the whole name.
    whole: Regex,
    /// The same pattern without anchors, for replacement.
    part: Regex,
}

impl JavaRegex {
    pub(crate) fn new(expression: &str) -> Result<Self, RuleError> {
        let translated = translate(expression)
            .map_err(|error| RuleError::Unsupported(expression.to_owned(), error))?;
        let compile = |pattern: &str| {
            let built = RegexBuilder::new(pattern).backtrack_limit(BACKTRACKS_MAX).build();
            built.map_err(|error| RuleError::Expression(expression.to_owned(), error.into()))
        };
        Ok(Self { part: compile(&translated)?, whole: compile(&format!(r"\A(?:{translated})\z"))? })
    }

    /// Returns whether the expression matches all of `name`.
    pub(crate) fn matches(&self, name: &str) -> Result<bool, MappingError> {
        self.whole.is_match(name).map_err(|_| MappingError::TooLong(name.to_owned()))
    }

    /// Replaces the first `limit` matches in `name`.
    pub(crate) fn replace(
        &self,
        name: &str,
        replacement: &str,
        limit: usize,
    ) -> Result<String, MappingError> {
        let too_long = |_| MappingError::TooLong(name.to_owned());
        let mut short = String::new();
        let mut copied = 0;
        let mut from = 0;
        for _ in 0..limit {
            let Some(found) = self.part.captures_from_pos(name, from).map_err(too_long)? else {
                break;
            };
            let Some(all) = found.get(0) else { break };
            short.push_str(name.get(copied..all.start()).unwrap_or_default());
            java::replace(replacement, &self.part, &found, &mut short).map_err(|reason| {
                MappingError::Replacement { replacement: replacement.to_owned(), reason }
            })?;
            copied = all.end();
            // After an empty match, continue after the next character.
            let next = name.get(copied..).and_then(|rest| rest.chars().next());
            from = match next {
                _ if all.start() < all.end() => all.end(),
                Some(character) => all.end() + character.len_utf8(),
                None => break,
            };
        }
        short.push_str(name.get(copied..).unwrap_or_default());
        Ok(short)
    }
}

#[cfg(test)]
mod tests {
    use x509_parser::prelude::{FromDer as _, X509Name};

    use super::super::name::{is_well_formed, rfc2253};
    use super::*;

    /// The results of Java and Kafka, generated by `tests/java/Principals.java`.
    const KAFKA_RESULTS: &str = include_str!("principals.txt");

    #[test]
    fn names_and_mappings_match_kafka() {
        let mut names: Vec<String> = Vec::new();
        let mut checked = 0;
        let mut rules = ("", MappingRules(Vec::new()), Vec::new());
        for line in KAFKA_RESULTS.lines().chain(["rules\t"]) {
            let fields: Vec<&str> = line.split('\t').collect();
            match fields.as_slice() {
                ["name", der, java] => {
                    let der = (0..der.len()).step_by(2).map(|at| der.get(at..at + 2).unwrap());
                    let der: Vec<u8> =
                        der.map(|hex| u8::from_str_radix(hex, 16).unwrap()).collect();
                    let (_, name) = X509Name::from_der(&der).unwrap();
                    assert!(is_well_formed(&name), "{java}");
                    names.push(rfc2253(&name));
                    assert_eq!(line_of(names.last().unwrap()), *java);
                }
                ["rules", text] => {
                    let (of, parsed, expected) = &rules;
                    let mapped = names.iter().enumerate().filter_map(|(number, name)| {
                        Some((number, line_of(&parsed.apply(name).ok()?)))
                    });
                    assert_eq!(mapped.collect::<Vec<_>>(), *expected, "{of}");
                    rules = (text, MappingRules::parse(text).unwrap(), Vec::new());
                    checked += 1;
                }
                ["=", number, mapped] => {
                    rules.2.push((number.parse().unwrap(), (*mapped).to_owned()));
                }
                _ => panic!("{line}"),
            }
        }
        assert!(names.len() >= 40 && checked >= 20, "{} names, {checked} rules", names.len());
    }

    /// Escapes control characters as `<0a>`, so that the text fits on one line.
    fn line_of(text: &str) -> String {
        let shown = |c: char| if c < ' ' { format!("<{:02x}>", c as u32) } else { c.to_string() };
        text.chars().map(shown).collect()
    }

    fn mapped(rules: &str, name: &str) -> Result<String, MappingError> {
        MappingRules::parse(rules).unwrap().apply(name)
    }

    #[test]
    fn first_fully_matching_rule_applies() {
        const RULES: &str = "RULE:^CN=(.*?),OU=ServiceUsers.*$/$1/, \
                             RULE:^CN=(.*?),OU=(.*?),O=(.*?)$/$1@$2/L,DEFAULT";
        let name = |name| mapped(RULES, name).unwrap();
        assert_eq!(name("CN=kafka1,OU=ServiceUsers,O=Unknown"), "kafka1");
        assert_eq!(name("CN=Adm,OU=Admin,O=Org"), "adm@admin");
        assert_eq!(name("CN=other"), "CN=other");
    }

    #[test]
    fn rejects_name_without_matching_rule() {
        let error = mapped("RULE:^CN=(.*?),OU=x$/$1/", "CN=a").unwrap_err();
        assert_eq!(error.to_string(), "no rule of ssl.principal.mapping.rules matches CN=a");
    }

    #[test]
    fn rejects_malformed_rules() {
        for wrong in ["default", "RULE:a/b", "RULE:a/b/X", "DEFAULT,RULE:^CN=(.*?)/L"] {
            assert!(MappingRules::parse(wrong).is_err(), "{wrong}");
        }
        let error = MappingRules::parse("RULE:(a/b/").unwrap_err().to_string();
        assert!(error.starts_with("the expression of RULE:(a: "), "{error}");
    }

    #[test]
    fn constructs_that_cannot_be_translated_are_rejected() {
        for (expression, construct) in [
            (r"(?U)CN=(\w+)", "the flag (?U)"),
            ("(?iu)cn=(.*)", "the flag (?u)"),
            (r"CN=\0101", r"the escape \0"),
            (r"(?i)CN=(.)\1", "a back reference with (?i)"),
            (r"(?i)CN=(\p{Lu})", r"\p{Lu} with (?i)"),
            ("CN=[a", "an incomplete expression"),
        ] {
            let error = MappingRules::parse(&format!("RULE:{expression}/$1/")).unwrap_err();
            assert!(
                error.to_string().contains(&format!("{construct} is not supported")),
                "{error}"
            );
        }
    }

    #[test]
    fn limits_backtracking() {
        let name = "a".repeat(5000);
        let busy = mapped(r"RULE:((a|aa)+)+\2b/$1/", &name).unwrap_err();
        assert_eq!(busy, MappingError::TooLong(name));
    }
}
