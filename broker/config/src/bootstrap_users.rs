//! Bootstrap SCRAM users from `barnabas.add.scram`. If every listener requires authentication, no client could create
//! the first user. The syntax is that of `kafka-storage.sh format --add-scram`. A user is created only if it has never
//! existed.

use std::fmt;
use std::num::NonZeroU32;
use std::ops::RangeInclusive;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use controller::image::security::ScramCredential;
use node_common::salt;
use node_common::scram::{ScramKeys, ScramMechanism};

/// The allowed iteration counts. The default is the minimum.
const ITERATIONS: RangeInclusive<u32> =
    ScramMechanism::ITERATIONS_MIN..=ScramMechanism::ITERATIONS_MAX;

/// One bootstrap user, such as `SCRAM-SHA-256=[name=alice,password=secret]`.
#[derive(Clone, PartialEq, Eq)]
pub struct BootstrapUser {
    name: String,
    mechanism: ScramMechanism,
    iterations: NonZeroU32,
    salt: Option<Vec<u8>>,
    secret: Secret,
}

#[derive(Clone, PartialEq, Eq)]
enum Secret {
    Password(String),
    Salted(Vec<u8>),
}

/// The reason why a list of users is malformed. It never contains a secret.
#[derive(Debug, thiserror::Error)]
pub enum ParseError {
    #[error("expected users of the form SCRAM-SHA-512=[name=admin,password=...]")]
    Syntax,
    #[error("expected [ after {0}=")]
    NotOpened(String),
    #[error("{0}=[ is not closed by a ]")]
    NotClosed(String),
    #[error("expected key=value inside the brackets")]
    NotKeyValue,
    #[error("{0} is not valid base64")]
    Base64(&'static str),
    #[error("iterations must be from {} to {}", ITERATIONS.start(), ITERATIONS.end())]
    Iterations,
    /// The key is omitted, because it may be the rest of a password that contains a comma.
    #[error(
        "only name, password, salt, iterations and saltedpassword are allowed; a password cannot \
         contain a comma here"
    )]
    UnknownKey,
    #[error("a user has no name=")]
    NoName,
    #[error("{0} has no password=")]
    NoPassword(String),
    #[error("the password of {0} is empty, which would let any client authenticate")]
    EmptyPassword(String),
    #[error("the saltedpassword of {0} needs its salt")]
    NoSalt(String),
}

/// Parses a list of users, separated by commas, semicolons or whitespace.
///
/// # Errors
/// The text is malformed.
pub fn parse(text: &str) -> Result<Vec<BootstrapUser>, ParseError> {
    let is_separator = |c: char| c == ',' || c == ';' || c.is_whitespace();
    let mut users = Vec::new();
    let mut rest = text.trim_matches(is_separator);
    while !rest.is_empty() {
        let (name, after) = rest.split_once('=').ok_or(ParseError::Syntax)?;
        let mechanism = ScramMechanism::from_name(name).ok_or(ParseError::Syntax)?;
        let settings =
            after.strip_prefix('[').ok_or_else(|| ParseError::NotOpened(name.to_owned()))?;
        // A password may contain brackets, so a `]` ends the entry only before another user or the end of the text.
        let mut ends = settings.match_indices(']').map(|(at, _)| settings.split_at(at));
        let (settings, next) = ends
            .find_map(|(settings, next)| {
                let next = next[1..].trim_start_matches(is_separator);
                (next.is_empty() || next.starts_with("SCRAM-")).then_some((settings, next))
            })
            .ok_or_else(|| ParseError::NotClosed(name.to_owned()))?;
        users.push(BootstrapUser::parse(mechanism, settings)?);
        rest = next;
    }
    Ok(users)
}

/// Encodes a credential as one word for [`decode_credential`]. It does not contain the password.
pub fn encode_credential(credential: &ScramCredential) -> String {
    let ScramCredential { user, mechanism, salt, stored_key, server_key, iterations } = credential;
    let fields: [&[u8]; 4] = [user.as_bytes(), salt, stored_key, server_key];
    let fields = fields.map(|field| BASE64_STANDARD.encode(field));
    format!("{mechanism}:{iterations}:{}", fields.join(":"))
}

/// Decodes the result of [`encode_credential`]. Returns `None` if the word is malformed.
pub fn decode_credential(word: &str) -> Option<ScramCredential> {
    let mut fields = word.split(':');
    let mechanism = fields.next()?.parse().ok()?;
    let iterations = fields.next()?.parse().ok()?;
    let mut bytes = || BASE64_STANDARD.decode(fields.next()?).ok();
    Some(ScramCredential {
        user: String::from_utf8(bytes()?).ok()?.into(),
        mechanism,
        salt: bytes()?,
        stored_key: bytes()?,
        server_key: bytes()?,
        iterations,
    })
}

impl BootstrapUser {
    fn parse(mechanism: ScramMechanism, settings: &str) -> Result<Self, ParseError> {
        let mut name = None;
        let mut password = None;
        let mut salted = None;
        let mut salt = None;
        let mut iterations = *ITERATIONS.start();
        let bytes = |key, text| BASE64_STANDARD.decode(text).map_err(|_| ParseError::Base64(key));
        for setting in settings.split(',') {
            let (key, value) = setting.split_once('=').ok_or(ParseError::NotKeyValue)?;
            let unquoted = value.strip_prefix('"').and_then(|value| value.strip_suffix('"'));
            let value = unquoted.unwrap_or(value);
            match key.trim() {
                "name" => name = Some(value.to_owned()),
                "password" => password = Some(Secret::Password(value.to_owned())),
                "saltedpassword" => {
                    salted = Some(Secret::Salted(bytes("saltedpassword", value)?));
                }
                "salt" => salt = Some(bytes("salt", value)?),
                "iterations" => {
                    let given = value.parse().ok();
                    iterations =
                        given.filter(|n| ITERATIONS.contains(n)).ok_or(ParseError::Iterations)?;
                }
                _ => return Err(ParseError::UnknownKey),
            }
        }
        let name = name.filter(|name| !name.is_empty()).ok_or(ParseError::NoName)?;
        let secret = password.or(salted).ok_or_else(|| ParseError::NoPassword(name.clone()))?;
        if secret.is_empty() {
            return Err(ParseError::EmptyPassword(name));
        }
        if matches!(secret, Secret::Salted(_)) && salt.is_none() {
            return Err(ParseError::NoSalt(name));
        }
        let iterations = NonZeroU32::new(iterations).unwrap_or(NonZeroU32::MIN);
        Ok(Self { name, mechanism, iterations, salt, secret })
    }

    /// Returns the username.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the SCRAM mechanism.
    pub fn mechanism(&self) -> ScramMechanism {
        self.mechanism
    }

    /// Returns the credential to store, with a random salt unless one was configured.
    pub fn credential(&self) -> ScramCredential {
        let salt = self.salt.clone().unwrap_or_else(|| salt::random().into_bytes());
        let keys = self.keys(salt, self.iterations);
        ScramCredential {
            user: self.name.as_str().into(),
            mechanism: self.mechanism.code(),
            salt: keys.salt,
            stored_key: keys.stored_key,
            server_key: keys.server_key,
            iterations: i32::try_from(self.iterations.get()).unwrap_or(i32::MAX),
        }
    }

    /// Returns whether a stored credential has this user's password.
    pub fn has_password_of(&self, stored: &ScramCredential) -> bool {
        let iterations = u32::try_from(stored.iterations).ok().and_then(NonZeroU32::new);
        iterations.is_some_and(|iterations| {
            self.keys(stored.salt.clone(), iterations).stored_key == stored.stored_key
        })
    }

    fn keys(&self, salt: Vec<u8>, iterations: NonZeroU32) -> ScramKeys {
        match &self.secret {
            Secret::Password(password) => {
                ScramKeys::from_password(self.mechanism, password, salt, iterations)
            }
            Secret::Salted(salted) => {
                ScramKeys::from_salted_password(self.mechanism, salted, salt, iterations.get())
            }
        }
    }
}

impl Secret {
    fn is_empty(&self) -> bool {
        match self {
            Self::Password(password) => password.is_empty(),
            Self::Salted(salted) => salted.is_empty(),
        }
    }
}

/// Omits the password, to keep it out of logs.
impl fmt::Debug for BootstrapUser {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}=[name={}]", self.mechanism.name(), self.name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_kafka_storage_syntax() {
        let text = " SCRAM-SHA-256=[name=alice,password=a]b=c], \
                    SCRAM-SHA-512=[password=\"d e\",name=bob,iterations=8192,salt=AAEC]";
        let users = parse(text).unwrap();
        assert_eq!(format!("{users:?}"), "[SCRAM-SHA-256=[name=alice], SCRAM-SHA-512=[name=bob]]");
        assert!(users[0].secret == Secret::Password("a]b=c".to_owned()));
        let bob = users[1].credential();
        assert_eq!((bob.mechanism, bob.iterations, &*bob.salt), (2, 8192, &[0, 1, 2][..]));
        let iterations = NonZeroU32::new(8192).unwrap();
        let keys = ScramKeys::from_password(ScramMechanism::Sha512, "d e", bob.salt, iterations);
        assert_eq!((bob.server_key, bob.stored_key), (keys.server_key, keys.stored_key));
        let first = users[0].credential();
        let other = users[0].credential();
        assert_ne!(first.salt, other.salt);
        assert!(users[0].has_password_of(&first) && users[0].has_password_of(&other));
        let changed = parse("SCRAM-SHA-256=[name=alice,password=new]").unwrap();
        assert!(!changed[0].has_password_of(&first));
        assert!(parse(" ").unwrap().is_empty());
    }

    #[test]
    fn errors_do_not_contain_the_secret() {
        for (text, part) in [
            ("alice:hush", "SCRAM-SHA-512=["),
            ("PLAIN=[name=a,password=hush]", "SCRAM-SHA-512=["),
            ("SCRAM-SHA-256=name=a,password=hush", "expected [ after"),
            ("SCRAM-SHA-256=[name=a,password=hush", "not closed"),
            ("SCRAM-SHA-256=[name=a]", "a has no password="),
            ("SCRAM-SHA-256=[name=a,password=]", "the password of a is empty"),
            ("SCRAM-SHA-256=[name=a,password=\"\"]", "the password of a is empty"),
            ("SCRAM-SHA-256=[name=a,saltedpassword=,salt=AAEC]", "the password of a is empty"),
            ("SCRAM-SHA-256=[password=hush]", "no name="),
            ("SCRAM-SHA-256=[name=a,password=hu,sh=x]", "cannot contain a comma"),
            ("SCRAM-SHA-256=[name=a,password=hush,iterations=4095]", "4096 to 16384"),
            ("SCRAM-SHA-256=[name=a,saltedpassword=aHVzaA==]", "needs its salt"),
            ("SCRAM-SHA-256=[name=a,password=hush,salt=!]", "salt is not valid base64"),
        ] {
            let error = parse(text).unwrap_err().to_string();
            assert!(error.contains(part), "{text}: {error}");
            assert!(!error.contains("hush"), "{error}");
        }
    }
}
