//! The errors of the REST API. The codes are Confluent's, because clients depend on them.

pub const BAD_REQUEST: u32 = 400;
pub const UNKNOWN_PATH: u32 = 404;
pub const METHOD_NOT_ALLOWED: u32 = 405;
pub const INCOMPATIBLE: u32 = 409;
pub const UNAUTHENTICATED: u32 = 40101;
pub const FORBIDDEN: u32 = 40301;
pub const SUBJECT_NOT_FOUND: u32 = 40401;
pub const VERSION_NOT_FOUND: u32 = 40402;
pub const SCHEMA_NOT_FOUND: u32 = 40403;
pub const SUBJECT_SOFT_DELETED: u32 = 40404;
pub const SUBJECT_NOT_SOFT_DELETED: u32 = 40405;
pub const VERSION_SOFT_DELETED: u32 = 40406;
pub const VERSION_NOT_SOFT_DELETED: u32 = 40407;
pub const NO_SUBJECT_CONFIG: u32 = 40408;
pub const NO_SUBJECT_MODE: u32 = 40409;
pub const INVALID_SCHEMA: u32 = 42201;
pub const INVALID_VERSION: u32 = 42202;
pub const INVALID_LEVEL: u32 = 42203;
pub const INVALID_MODE: u32 = 42204;
pub const NOT_PERMITTED: u32 = 42205;
pub const STILL_REFERENCED: u32 = 42206;
pub const INVALID_SUBJECT: u32 = 42208;
pub const TOO_LARGE: u32 = 42209;
pub const STORE_ERROR: u32 = 50001;
pub const TIMEOUT: u32 = 50002;
pub const FORWARDING_FAILED: u32 = 50003;
pub const NO_LEADER: u32 = 50004;

/// The reason why a request failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct RegistryError {
    /// An HTTP status, optionally followed by two more digits.
    pub code: u32,
    pub message: String,
}

impl RegistryError {
    pub fn new(code: u32, message: impl Into<String>) -> Self {
        Self { code, message: message.into() }
    }

    /// Returns the HTTP status.
    pub fn status(&self) -> u16 {
        u16::try_from(if self.code < 1000 { self.code } else { self.code / 100 }).unwrap_or(500)
    }
}

pub(crate) type Result<T> = std::result::Result<T, RegistryError>;

/// Returns from the function with an error code of this module and a formatted message.
macro_rules! fail {
    ($code:ident, $($message:tt)+) => {
        return Err($crate::error::RegistryError::new($crate::error::$code, format!($($message)+)))
    };
}
pub(crate) use fail;
