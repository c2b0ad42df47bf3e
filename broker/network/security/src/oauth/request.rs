//! Blocking requests to an identity provider. Each one reads its truststore and credentials again, because they rotate.

use std::time::Duration;

use broker_config::oauth::{CredentialSource, ProviderEndpoint};
use serde::{Deserialize, Serialize};

use super::credentials::{CredentialError, resolve};
use crate::http_client::{HttpClient, HttpError};
use crate::tls::TlsSetupError;

/// The size limit of a JWKS or a token response, which typically has a few kilobytes.
pub(super) const RESPONSE_BYTES_MAX: usize = 1 << 20;

/// The `expires_in` of a token response. Version 1 of Microsoft Entra ID's endpoint quotes the number.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(untagged)]
pub(super) enum Seconds {
    Number(u64),
    Quoted(String),
}

impl Seconds {
    pub(super) fn duration(&self) -> Option<Duration> {
        match self {
            Self::Number(seconds) => Some(Duration::from_secs(*seconds)),
            Self::Quoted(text) => text.parse().ok().map(Duration::from_secs),
        }
    }
}

/// The reason why a request returned no body.
#[derive(Debug, thiserror::Error)]
pub(super) enum RequestError {
    #[error(transparent)]
    Credential(#[from] CredentialError),
    #[error(transparent)]
    Tls(#[from] TlsSetupError),
    #[error(transparent)]
    Http(#[from] HttpError),
}

/// Posts `form`, or sends a GET request if it is empty, and returns the body of the response.
pub(super) fn send(
    endpoint: &ProviderEndpoint,
    form: &[(&str, CredentialSource)],
) -> Result<Vec<u8>, RequestError> {
    let client = HttpClient::for_provider(endpoint, RESPONSE_BYTES_MAX)?;
    let authorization = match &endpoint.authorization {
        Some((scheme, credential)) => Some(format!("{scheme} {}", resolve(credential)?)),
        None => None,
    };
    if form.is_empty() {
        return Ok(client.get(&endpoint.url, authorization.as_deref())?);
    }
    let mut fields = Vec::new();
    for (name, source) in form {
        fields.push((*name, resolve(source)?));
    }
    Ok(client.post_form(&endpoint.url, authorization.as_deref(), &fields)?)
}
