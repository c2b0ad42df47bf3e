//! The registries from which a client reads schemas.

use std::fmt::{self, Write as _};
use std::sync::Arc;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use broker_security::http_client::{HttpClient, HttpError};
use broker_security::tls::TlsSetupError;
use serde::de::DeserializeOwned;

use super::error::FetchError;
use super::{REQUEST_TIMEOUT, SCHEMA_TEXT_BYTES_MAX};

/// Read access to the REST API of a schema registry.
pub trait Source: fmt::Debug + Send + Sync {
    /// Sends a GET request for a path without the leading slash, and blocks. Returns the body, or `None` for status 404.
    ///
    /// # Errors
    /// The request fails or is rejected.
    fn get(&self, path: &str) -> Result<Option<Vec<u8>>, FetchError>;

    /// Returns the name of the registry for error messages.
    fn name(&self) -> &str;

    /// Returns the user whose permissions apply. Users do not share cached schemas.
    fn user(&self) -> Option<Arc<str>> {
        None
    }

    /// Returns whether a request has shown that there is no registry.
    fn is_disabled(&self) -> bool {
        false
    }
}

/// Like [`Source::get`], but parses the body.
///
/// # Errors
/// The request fails, or the body is not a `T`.
pub fn get_json<T: DeserializeOwned>(
    source: &dyn Source,
    path: &str,
) -> Result<Option<T>, FetchError> {
    let Some(body) = source.get(path)? else { return Ok(None) };
    node_common::json::from_slice(&body).map(Some).map_err(|error| FetchError::Request {
        url: source.name().to_owned(),
        reason: format!("invalid response for {path}: {error}"),
    })
}

/// Like [`get_json`], for a resource that must exist.
///
/// # Errors
/// Those of [`get_json`], and status 404.
pub fn get_existing<T: DeserializeOwned>(source: &dyn Source, path: &str) -> Result<T, FetchError> {
    get_json(source, path)?.ok_or_else(|| FetchError::NotFound {
        url: source.name().to_owned(),
        path: path.to_owned(),
    })
}

/// Percent-encodes one segment of a path, such as a subject.
pub fn escape(segment: &str) -> String {
    let mut out = String::new();
    for byte in segment.bytes() {
        if byte.is_ascii_alphanumeric() || b"-._:".contains(&byte) {
            out.push(byte.into());
        } else {
            // Writing to a string cannot fail.
            let _ = write!(out, "%{byte:02X}");
        }
    }
    out
}

/// A registry with an HTTP or HTTPS URL.
#[derive(Debug)]
pub struct HttpSource {
    url: String,
    /// `Basic ...`, if the address has a user.
    authorization: Option<String>,
    /// The HTTP client, or the error from creating it.
    client: Result<HttpClient, Arc<TlsSetupError>>,
}

impl HttpSource {
    /// Creates a client for a URL such as `http://localhost:8081`, optionally with `user:password@` before the host.
    pub fn new(url: &str) -> Self {
        Self::with_limit(url, SCHEMA_TEXT_BYTES_MAX)
    }

    /// Like [`Self::new`], for responses that can be larger than one schema.
    pub fn with_limit(url: &str, response_bytes_max: usize) -> Self {
        let (scheme, rest) = url.split_once("://").unwrap_or(("http", url));
        let (user, host) = match rest.rsplit_once('@') {
            Some((user, host)) => (Some(user), host),
            None => (None, rest),
        };
        let url = format!("{scheme}://{}", host.trim_end_matches('/'));
        Self {
            client: HttpClient::new(&url, None, REQUEST_TIMEOUT, response_bytes_max)
                .map_err(Arc::new),
            url,
            authorization: user.map(|user| format!("Basic {}", BASE64_STANDARD.encode(user))),
        }
    }
}

impl Source for HttpSource {
    fn get(&self, path: &str) -> Result<Option<Vec<u8>>, FetchError> {
        let url = format!("{}/{path}", self.url);
        let client = self.client.as_ref().map_err(|error| FetchError::Tls(error.clone()))?;
        match client.get(&url, self.authorization.as_deref()) {
            Ok(body) => Ok(Some(body)),
            Err(HttpError::Status(404)) => Ok(None),
            Err(HttpError::TooLarge(limit)) => Err(FetchError::ResponseTooLarge { url, limit }),
            Err(error) => Err(FetchError::Request { url, reason: error.to_string() }),
        }
    }

    fn name(&self) -> &str {
        &self.url
    }
}
