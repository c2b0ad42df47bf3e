//! A blocking HTTP client that uses the same crypto provider and trusted CAs as the rest of the broker.
//!
//! It wraps `reqwest`, which `object_store` needs anyway. `reqwest::blocking` does not fit, because it must not be
//! called from an async task, as the CLI does, and because it keeps a thread while it is idle.

#[cfg(test)]
mod tests;

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;
use std::{env, io, panic, thread};

use broker_config::jvm::SystemProperties;
use broker_config::oauth::ProviderEndpoint;
use broker_config::tls::StoreConfig;
use reqwest::header::{ACCEPT, AUTHORIZATION, HeaderMap, LOCATION};
use reqwest::redirect::Policy;
use reqwest::{
    Client, ClientBuilder, Method, NoProxy, Proxy, RequestBuilder, Response, StatusCode, Url,
};
use rustls::ClientConfig;

use super::tls::{TlsSetupError, https_config};

/// The environment variables that can name a proxy, in order of precedence. `NO_PROXY` lists exempt hosts.
const PROXY_VARIABLES: [&str; 6] =
    ["ALL_PROXY", "all_proxy", "HTTPS_PROXY", "https_proxy", "HTTP_PROXY", "http_proxy"];

/// The limit that ends a redirect loop. It is also the default of `reqwest`.
const REDIRECTS_MAX: usize = 10;

/// A client for infrequent requests, each of which opens its own connection.
///
/// It follows up to ten redirects, without the `Authorization` header and never from HTTPS to HTTP.
#[derive(Debug)]
pub struct HttpClient {
    tls: Arc<ClientConfig>,
    /// The connect and read timeouts, if they differ from `timeout`.
    step_timeouts: Option<(Duration, Duration)>,
    sends_accept_header: bool,
    timeout: Duration,
    body_bytes_max: usize,
}

/// The reason why a request returned no body.
#[derive(Debug, thiserror::Error)]
pub enum HttpError {
    #[error("the server returned HTTP status {0}")]
    Status(u16),
    #[error("the response exceeds {0} bytes")]
    TooLarge(usize),
    #[error("the request timed out after {0:?}")]
    Timeout(Duration),
    #[error("the server redirected more than {REDIRECTS_MAX} times")]
    TooManyRedirects,
    #[error(
        "the server redirected from HTTPS to an unencrypted URL; configure the final HTTPS URL"
    )]
    InsecureRedirect,
    #[error("{}", with_causes(.0))]
    Request(reqwest::Error),
    #[error("cannot start the request: {0}")]
    Start(#[from] io::Error),
}

impl HttpClient {
    /// Returns a client for `url` that trusts the CAs in `truststore`, or the system CAs. `timeout` covers a whole
    /// request, from the DNS lookup to the end of the response.
    ///
    /// # Errors
    /// The URL uses HTTPS and the CAs cannot be loaded.
    pub fn new(
        url: &str,
        truststore: Option<&StoreConfig>,
        timeout: Duration,
        body_bytes_max: usize,
    ) -> Result<Self, TlsSetupError> {
        let tls = https_config(url, truststore, true)?.into();
        Ok(Self { tls, step_timeouts: None, sends_accept_header: false, timeout, body_bytes_max })
    }

    /// Returns a client for an identity provider. A whole request may take the sum of the two timeouts.
    pub(crate) fn for_provider(
        endpoint: &ProviderEndpoint,
        body_bytes_max: usize,
    ) -> Result<Self, TlsSetupError> {
        let truststore = endpoint.truststore.as_ref();
        Ok(Self {
            tls: https_config(&endpoint.url, truststore, endpoint.verifies_hostname)?.into(),
            step_timeouts: Some((endpoint.connect_timeout, endpoint.read_timeout)),
            sends_accept_header: endpoint.sends_accept_header,
            timeout: endpoint.connect_timeout + endpoint.read_timeout,
            body_bytes_max,
        })
    }

    /// Sends a GET request with an optional `Authorization` header, and returns the body of the response.
    ///
    /// # Errors
    /// The request fails or times out, the status is not 2xx, or the body exceeds the limit.
    pub fn get(&self, url: &str, authorization: Option<&str>) -> Result<Vec<u8>, HttpError> {
        Ok(self.send(self.request(Method::GET, url, authorization)?, &[])?.1)
    }

    /// Posts a URL-encoded form, and returns the body of the response.
    ///
    /// # Errors
    /// The same as for [`Self::get`].
    pub fn post_form(
        &self,
        url: &str,
        authorization: Option<&str>,
        form: &[(&str, String)],
    ) -> Result<Vec<u8>, HttpError> {
        Ok(self.send(self.request(Method::POST, url, authorization)?.form(form), &[])?.1)
    }

    /// Posts a token request. It also returns error responses, whose body has the reason (RFC 6749, section 5.2).
    pub(crate) fn post_grant(
        &self,
        url: &str,
        headers: HeaderMap,
        body: Vec<u8>,
    ) -> Result<(StatusCode, Vec<u8>), HttpError> {
        self.send(
            self.request(Method::POST, url, None)?.headers(headers).body(body),
            &[400, 401, 403],
        )
    }

    fn request(
        &self,
        method: Method,
        url: &str,
        authorization: Option<&str>,
    ) -> Result<RequestBuilder, HttpError> {
        let mut request = self.client()?.request(method, url);
        if let Some(authorization) = authorization {
            request = request.header(AUTHORIZATION, authorization);
        }
        if self.sends_accept_header {
            request = request.header(ACCEPT, "application/json");
        }
        Ok(request)
    }

    fn client(&self) -> Result<Client, HttpError> {
        let builder = match self.step_timeouts {
            Some((connect, read)) => Client::builder().connect_timeout(connect).read_timeout(read),
            None => Client::builder(),
        };
        let builder = builder
            .tls_backend_preconfigured(ClientConfig::clone(&self.tls))
            .redirect(Policy::none())
            .user_agent(concat!("barnabas/", env!("CARGO_PKG_VERSION")));
        Ok(with_proxy(builder, |name| env::var(name).ok()).build()?)
    }

    /// Uses a new thread, because the calling thread may already be running a runtime.
    fn send(
        &self,
        request: RequestBuilder,
        accepted_errors: &[u16],
    ) -> Result<(StatusCode, Vec<u8>), HttpError> {
        let run = || -> Result<(StatusCode, Vec<u8>), HttpError> {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
            let body = runtime.block_on(async {
                tokio::time::timeout(self.timeout, self.exchange(request, accepted_errors)).await
            });
            // Dropping the runtime would wait for a DNS lookup that has exceeded the timeout.
            runtime.shutdown_background();
            body.unwrap_or(Err(HttpError::Timeout(self.timeout)))
        };
        thread::scope(|scope| {
            let thread =
                thread::Builder::new().name("http-client".to_owned()).spawn_scoped(scope, run)?;
            thread.join().unwrap_or_else(|payload| panic::resume_unwind(payload))
        })
    }

    async fn exchange(
        &self,
        request: RequestBuilder,
        accepted_errors: &[u16],
    ) -> Result<(StatusCode, Vec<u8>), HttpError> {
        let mut response = follow_redirects(request).await?;
        let status = response.status();
        if !status.is_success() && !accepted_errors.contains(&status.as_u16()) {
            return Err(HttpError::Status(status.as_u16()));
        }
        let mut body = Vec::new();
        while let Some(chunk) = response.chunk().await? {
            if body.len() + chunk.len() > self.body_bytes_max {
                return Err(HttpError::TooLarge(self.body_bytes_max));
            }
            body.extend_from_slice(&chunk);
        }
        Ok((status, body))
    }
}

/// Applies Java's proxy properties, or else the first of the [`PROXY_VARIABLES`] that names an HTTP proxy.
/// SOCKS is not supported.
fn with_proxy(builder: ClientBuilder, variable: impl Fn(&str) -> Option<String>) -> ClientBuilder {
    let jvm = SystemProperties::from_variables(&variable);
    if jvm.has_proxy() {
        let select = move |url: &Url| jvm.proxy_for(url.scheme(), url.host_str()?);
        return builder.proxy(Proxy::custom(select));
    }
    let urls = PROXY_VARIABLES.into_iter().filter_map(&variable);
    let proxy = urls
        .filter(|url| url.split_once("://").is_none_or(|(scheme, _)| !scheme.starts_with("socks")))
        .find_map(|url| Proxy::all(url).ok());
    let exempt = variable("NO_PROXY").or_else(|| variable("no_proxy")).unwrap_or_default();
    // `reqwest` does not apply `*` to IP addresses, and understands `*.example.com` only as `.example.com`.
    match proxy.filter(|_| exempt.split(',').all(|host| host.trim() != "*")) {
        Some(proxy) => {
            builder.proxy(proxy.no_proxy(NoProxy::from_string(&exempt.replace("*.", "."))))
        }
        None => builder.no_proxy(),
    }
}

/// The redirect policies of `reqwest` 0.13 leak credentials: they remove the `Authorization` header for another origin,
/// but send it again if that origin redirects to itself.
async fn follow_redirects(request: RequestBuilder) -> Result<Response, HttpError> {
    let (client, request) = request.build_split();
    let mut request = request?;
    for _ in 0..=REDIRECTS_MAX {
        let is_get = request.method() == Method::GET;
        let response = client.execute(request).await?;
        let Some(url) = redirect_target(&response, is_get) else { return Ok(response) };
        // Anyone on the network path could replace the response, and with it the keys that verify tokens.
        if response.url().scheme() == "https" && url.scheme() != "https" {
            return Err(HttpError::InsecureRedirect);
        }
        request = client.get(url).build()?;
    }
    Err(HttpError::TooManyRedirects)
}

/// Returns the URL for the next GET request. The statuses 307 and 308 forbid a change of method (RFC 9110).
fn redirect_target(response: &Response, is_get: bool) -> Option<Url> {
    let location = response.headers().get(LOCATION)?.to_str().ok()?;
    match (response.status().as_u16(), is_get) {
        (301..=303, _) | (307 | 308, true) => response.url().join(location).ok(),
        _ => None,
    }
}

/// Omits the URL, which the callers add to their messages.
impl From<reqwest::Error> for HttpError {
    fn from(error: reqwest::Error) -> Self {
        Self::Request(error.without_url())
    }
}

/// The message of a `reqwest` error names only the failed step, and its sources have the reason.
fn with_causes(error: &(dyn Error + 'static)) -> String {
    match error.source() {
        Some(source) => format!("{error}: {}", with_causes(source)),
        None => error.to_string(),
    }
}
