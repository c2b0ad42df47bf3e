//! The host and port of a broker or controller.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

/// The default broker port.
const DEFAULT_PORT: u16 = 9092;

/// A peer's host and port.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Address {
    pub host: Arc<str>,
    pub port: u16,
}

impl Address {
    /// Creates an address.
    pub fn new(host: impl Into<Arc<str>>, port: u16) -> Self {
        Self { host: host.into(), port }
    }
}

/// The reason why a text is not an [`Address`].
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum ParseAddressError {
    #[error("{scheme}://{rest} is a URL; write {rest}, without {scheme}://")]
    Url { scheme: String, rest: String },
    #[error("{0} is not a valid HOST:PORT")]
    Malformed(String),
}

impl FromStr for Address {
    type Err = ParseAddressError;

    /// Parses `host:port`, with an IPv6 address in brackets. The port defaults to 9092.
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        if let Some((scheme, rest)) = text.split_once("://") {
            return Err(ParseAddressError::Url {
                scheme: scheme.to_owned(),
                rest: rest.to_owned(),
            });
        }
        let malformed = || ParseAddressError::Malformed(text.to_owned());
        let (host, port) = match text.rsplit_once(':') {
            Some((host, port)) if !host.contains(':') || host.ends_with(']') => {
                (host, port.parse().map_err(|_| malformed())?)
            }
            _ => (text, DEFAULT_PORT),
        };
        match host.trim_matches(['[', ']']) {
            "" => Err(malformed()),
            host => Ok(Self::new(host, port)),
        }
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.host.contains(':') {
            write!(f, "[{}]:{}", self.host, self.port)
        } else {
            write!(f, "{}:{}", self.host, self.port)
        }
    }
}
