//! Parser for JAAS configs, which hold the SASL usernames and passwords: `sasl.jaas.config`, and the sections of the
//! file that `java.security.auth.login.config` points to.
//!
//! The parser accepts and rejects the same input as Kafka 4.4. Only the class names and options of login modules are
//! used.

mod tokens;

use std::collections::BTreeMap;
use std::fmt;

use node_common::sasl_mechanism::SaslMechanism;

use self::tokens::{Token, Tokens};

/// The login modules of one `sasl.jaas.config` value or one section of a JAAS file.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct LoginModules(Vec<LoginModule>);

#[derive(Clone, PartialEq, Eq)]
struct LoginModule {
    class: String,
    options: BTreeMap<String, String>,
}

const PLAIN_MODULE: &str = "org.apache.kafka.common.security.plain.PlainLoginModule";

/// Login modules that allow remote code execution in Kafka (CVE-2025-27819). They have no effect here, but are rejected
/// as in Kafka.
const FORBIDDEN: [&str; 2] = [
    "com.sun.security.auth.module.JndiLoginModule",
    "com.sun.security.auth.module.LdapLoginModule",
];

/// A JAAS parse error. The message never contains any part of an option value.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum JaasError {
    #[error("no login module is specified")]
    NoModule,
    #[error("expected one login module, found {0}")]
    SeveralModules(usize),
    #[error("the login module has no name")]
    NoName,
    #[error("{0} is not allowed")]
    Forbidden(&'static str),
    #[error("expected the flag `required` after the login module name")]
    NoFlag,
    #[error("expected the flag `required` after the login module name")]
    FlagNotText,
    #[error("expected required, requisite, sufficient or optional after the login module name")]
    UnknownFlag(String),
    #[error(
        "an option has no value, or its value needs quotes: an unquoted value must start with a \
         letter and may contain only letters, digits and - _ $ ."
    )]
    NoValue(String),
    #[error("the terminating semicolon is missing")]
    NoSemicolon,
    /// A JAAS file has a malformed section.
    #[error("expected a section of the form KafkaServer {{ ... }};")]
    NoSection,
    #[error("duplicate section {0}")]
    DuplicateSection(String),
}

impl LoginModules {
    /// Parses a `sasl.jaas.config` value of the form `CLASS FLAG NAME=VALUE ...;`.
    ///
    /// # Errors
    /// The text is malformed, or it does not contain exactly one allowed login module.
    pub fn parse(text: &str) -> Result<Self, JaasError> {
        let mut tokens = Tokens::for_property(text);
        let mut modules = Vec::new();
        loop {
            match tokens.next() {
                Token::End => break,
                first => modules.push(module(first, &mut tokens)?),
            }
        }
        match modules.len() {
            0 => Err(JaasError::NoModule),
            1 => Ok(Self(modules)),
            count => Err(JaasError::SeveralModules(count)),
        }
    }

    /// Parses a JAAS file and returns its sections by name.
    ///
    /// # Errors
    /// The first malformed or duplicate section.
    pub fn parse_file(text: &str) -> Result<BTreeMap<String, Self>, JaasError> {
        let mut tokens = Tokens::for_file(text);
        let mut sections = BTreeMap::new();
        loop {
            let name = match tokens.next() {
                Token::End => return Ok(sections),
                name => text_of(name).ok_or(JaasError::NoSection)?,
            };
            expect('{', &mut tokens)?;
            let mut modules = Vec::new();
            loop {
                match tokens.next() {
                    Token::Symbol('}') => break,
                    Token::End => return Err(JaasError::NoSection),
                    first => modules.push(module(first, &mut tokens)?),
                }
            }
            expect(';', &mut tokens)?;
            if sections.insert(name.clone(), Self(modules)).is_some() {
                return Err(JaasError::DuplicateSection(name));
            }
        }
    }

    /// Returns the SASL/PLAIN password of `user`.
    pub fn plain_password(&self, user: &str) -> Option<&str> {
        let mut modules = self.0.iter().filter(|module| module.class == PLAIN_MODULE);
        let option = format!("user_{user}");
        modules.find_map(|module| module.options.get(&option)).map(String::as_str)
    }

    /// Returns the names of the SASL/PLAIN users.
    pub fn plain_users(&self) -> impl Iterator<Item = &str> {
        let modules = self.0.iter().filter(|module| module.class == PLAIN_MODULE);
        modules.flat_map(|module| module.options.keys()).filter_map(|key| key.strip_prefix("user_"))
    }

    /// Returns the names of all options.
    pub fn option_names(&self) -> impl Iterator<Item = &str> {
        self.0.iter().flat_map(|module| module.options.keys()).map(String::as_str)
    }

    /// Returns whether the value of an option contains `${...}`.
    pub fn has_placeholder(&self) -> bool {
        let mut values = self.0.iter().flat_map(|module| module.options.values());
        values.any(|value| value.split_once("${").is_some_and(|(_, rest)| rest.contains('}')))
    }

    /// Returns an option from the first module that has it.
    pub fn option(&self, name: &str) -> Option<&str> {
        self.0.iter().find_map(|module| module.options.get(name)).map(String::as_str)
    }

    /// Returns the modules with the simple class name `class`. A section can hold modules for several mechanisms.
    pub fn only(&self, class: &str) -> Self {
        let is_wanted = |module: &&LoginModule| module.class.rsplit('.').next() == Some(class);
        Self(self.0.iter().filter(is_wanted).cloned().collect())
    }

    /// Returns the fully qualified class of each module.
    pub(super) fn class_names(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(|module| module.class.as_str())
    }

    /// Returns whether there are no login modules.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

fn expect(symbol: char, tokens: &mut Tokens<'_>) -> Result<(), JaasError> {
    if tokens.next() == Token::Symbol(symbol) { Ok(()) } else { Err(JaasError::NoSection) }
}

const FLAGS: [&str; 4] = ["REQUIRED", "REQUISITE", "SUFFICIENT", "OPTIONAL"];

/// Parses one module, including its terminating semicolon. `first` is its first token.
fn module(first: Token, tokens: &mut Tokens<'_>) -> Result<LoginModule, JaasError> {
    let class = text_of(first).unwrap_or_default();
    let flag = match tokens.next() {
        Token::End => return Err(JaasError::NoFlag),
        flag => text_of(flag).ok_or(JaasError::FlagNotText)?,
    };
    if !FLAGS.contains(&flag.to_uppercase().as_str()) {
        return Err(JaasError::UnknownFlag(flag));
    }
    let mut options = BTreeMap::new();
    loop {
        let key = match tokens.next() {
            Token::End => return Err(JaasError::NoSemicolon),
            Token::Symbol(';') => break,
            key => text_of(key),
        };
        let value = match tokens.next() {
            Token::Symbol('=') => text_of(tokens.next()),
            _ => None,
        };
        let Some(value) = value else {
            return Err(JaasError::NoValue(key.unwrap_or_else(|| "null".to_owned())));
        };
        options.insert(key.unwrap_or_default(), value);
    }
    if class.is_empty() {
        return Err(JaasError::NoName);
    }
    match FORBIDDEN.into_iter().find(|forbidden| *forbidden == class.trim()) {
        Some(forbidden) => Err(JaasError::Forbidden(forbidden)),
        None => Ok(LoginModule { class, options }),
    }
}

fn text_of(token: Token) -> Option<String> {
    match token {
        Token::Text(text) => Some(text),
        Token::End | Token::Number | Token::Symbol(_) => None,
    }
}

/// Omits the options, to keep passwords out of logs.
impl fmt::Debug for LoginModules {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.0.iter().map(|module| &module.class)).finish()
    }
}

#[cfg(test)]
mod tests;

/// The sections of the JAAS file that `java.security.auth.login.config` points to.
#[derive(Debug, Clone, Default)]
pub(super) struct JaasFile(pub(super) BTreeMap<String, LoginModules>);

impl JaasFile {
    /// Returns the mechanism's modules from the listener's section, or else from the `KafkaServer` section.
    pub(super) fn section(&self, listener: &str, mechanism: SaslMechanism) -> Option<LoginModules> {
        let own = format!("{}.KafkaServer", listener.to_lowercase());
        let section = self.0.get(&own).or_else(|| self.0.get("KafkaServer"))?;
        Some(section.only(mechanism.module()))
    }
}
