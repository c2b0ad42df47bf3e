//! SCRAM key derivation (RFC 5802, section 3). The server stores these keys and never the password.

use std::fmt;
use std::num::NonZeroU32;

use aws_lc_rs::{digest, hmac, pbkdf2};

use crate::sasl_mechanism::SaslMechanism;

/// The mechanism ID of SCRAM-SHA-256 in requests and records.
pub const SCRAM_SHA_256: i8 = 1;

/// The mechanism ID of SCRAM-SHA-512 in requests and records.
pub const SCRAM_SHA_512: i8 = 2;

/// Kafka's minimum iteration count. Fewer iterations make passwords too easy to guess.
pub const SCRAM_ITERATIONS_MIN: i32 = 4096;
/// Kafka's maximum iteration count. More iterations make authentication too expensive.
pub const SCRAM_ITERATIONS_MAX: i32 = 16384;

/// A SCRAM mechanism, identified by its hash function.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ScramMechanism {
    Sha256,
    Sha512,
}

/// The stored SCRAM credential of a user.
#[derive(Clone, PartialEq, Eq)]
pub struct ScramKeys {
    pub salt: Vec<u8>,
    pub iterations: u32,
    pub stored_key: Vec<u8>,
    pub server_key: Vec<u8>,
}

impl ScramMechanism {
    /// Both SCRAM mechanisms.
    pub const ALL: [Self; 2] = [Self::Sha256, Self::Sha512];

    /// The minimum iteration count, as in Kafka. Fewer would make a leaked credential too easy to crack.
    pub const ITERATIONS_MIN: u32 = SCRAM_ITERATIONS_MIN.cast_unsigned();

    /// The maximum iteration count of a stored credential.
    pub const ITERATIONS_MAX: u32 = SCRAM_ITERATIONS_MAX.cast_unsigned();

    /// Converts a SASL mechanism, or returns `None` if it is not SCRAM.
    pub fn from_sasl(mechanism: SaslMechanism) -> Option<Self> {
        Self::ALL.into_iter().find(|scram| scram.sasl() == mechanism)
    }

    fn sasl(self) -> SaslMechanism {
        match self {
            Self::Sha256 => SaslMechanism::ScramSha256,
            Self::Sha512 => SaslMechanism::ScramSha512,
        }
    }

    /// Returns the SASL name, such as `SCRAM-SHA-256`.
    pub fn name(self) -> &'static str {
        self.sasl().name()
    }

    /// Returns the value used in metadata records and requests.
    pub fn code(self) -> i8 {
        match self {
            Self::Sha256 => SCRAM_SHA_256,
            Self::Sha512 => SCRAM_SHA_512,
        }
    }

    /// Returns the mechanism with this wire value.
    pub fn from_code(code: i8) -> Option<Self> {
        Self::ALL.into_iter().find(|mechanism| mechanism.code() == code)
    }

    /// Returns the mechanism with this SASL name.
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|mechanism| mechanism.name() == name)
    }

    /// Returns the HMAC of `data` with this mechanism's hash function (`HMAC` in RFC 5802).
    pub fn hmac(self, key: &[u8], data: &[u8]) -> Vec<u8> {
        let algorithm = match self {
            Self::Sha256 => hmac::HMAC_SHA256,
            Self::Sha512 => hmac::HMAC_SHA512,
        };
        hmac::sign(&hmac::Key::new(algorithm, key), data).as_ref().to_vec()
    }

    /// Returns the hash of `data` (`H` in RFC 5802).
    pub fn digest(self, data: &[u8]) -> Vec<u8> {
        let algorithm = match self {
            Self::Sha256 => &digest::SHA256,
            Self::Sha512 => &digest::SHA512,
        };
        digest::digest(algorithm, data).as_ref().to_vec()
    }

    /// Derives the salted password with PBKDF2, which is deliberately slow.
    pub fn salted_password(self, password: &str, salt: &[u8], iterations: NonZeroU32) -> Vec<u8> {
        let (algorithm, bytes) = match self {
            Self::Sha256 => (pbkdf2::PBKDF2_HMAC_SHA256, 32),
            Self::Sha512 => (pbkdf2::PBKDF2_HMAC_SHA512, 64),
        };
        let mut salted = vec![0; bytes];
        // Like Kafka, use the raw bytes without SASLprep.
        pbkdf2::derive(algorithm, iterations, salt, password.as_bytes(), &mut salted);
        salted
    }

    /// Returns `ClientKey`. The server stores only its digest.
    pub fn client_key(self, salted_password: &[u8]) -> Vec<u8> {
        self.hmac(salted_password, b"Client Key")
    }

    /// Returns `ServerKey`, with which the server signs its proof.
    pub fn server_key(self, salted_password: &[u8]) -> Vec<u8> {
        self.hmac(salted_password, b"Server Key")
    }
}

impl ScramKeys {
    /// Derives the keys from a salted password, as sent in AlterUserScramCredentials.
    pub fn from_salted_password(
        mechanism: ScramMechanism,
        salted_password: &[u8],
        salt: Vec<u8>,
        iterations: u32,
    ) -> Self {
        let stored_key = mechanism.digest(&mechanism.client_key(salted_password));
        let server_key = mechanism.server_key(salted_password);
        Self { salt, iterations, stored_key, server_key }
    }

    /// Derives the keys from a cleartext password.
    pub fn from_password(
        mechanism: ScramMechanism,
        password: &str,
        salt: Vec<u8>,
        iterations: NonZeroU32,
    ) -> Self {
        let salted = mechanism.salted_password(password, &salt, iterations);
        Self::from_salted_password(mechanism, &salted, salt, iterations.get())
    }
}

/// Omits the keys, to keep them out of logs.
impl fmt::Debug for ScramKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ScramKeys").field("iterations", &self.iterations).finish_non_exhaustive()
    }
}
