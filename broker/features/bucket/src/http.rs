//! The HTTP client of the cloud backends. It differs from that of `object_store` in how it follows redirects.
//!
//! That client passes credentials on to other hosts: S3's session token, Azure's SAS token in `Referer`, and
//! `Authorization` from the second redirect on. It also turns an upload into a GET request after the status 303, and
//! reports the success of that request. This client follows only the redirects of GET requests, which gateways use to
//! serve downloads from a CDN, and passes on only the `Range` header.

use std::hash::{BuildHasher as _, RandomState};

use broker_config::jvm::SystemProperties;
use http_body_util::{BodyExt as _, Limited};
use node_common::sort::OrderBy as _;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpRequestBody,
    HttpResponse, HttpResponseBody, HttpService,
};
use object_store::{ClientConfigKey, ClientOptions};
use reqwest::dns::{Addrs, Name, Resolve, Resolving};
use reqwest::header::{LOCATION, RANGE};
use reqwest::redirect::Policy;
use reqwest::{Client, Method, Proxy};
use rustls::ClientConfig;
use url::Url;

/// The limit that ends a redirect loop. It is also the default of `reqwest`.
const REDIRECTS_MAX: usize = 10;

/// The size limit of a token, an error or a page of a listing, which `object_store` reads into memory.
const RESPONSE_BYTES_MAX: usize = 16 << 20;

/// A request extension that raises the size limit of a successful response to this number of bytes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DownloadLimit(pub(crate) usize);

/// Creates the clients for a store and for its token services.
///
/// The clients do not limit the duration of a request, because that would fail large transfers. `Bucket` has its own
/// timeout.
#[derive(Clone, Debug)]
pub(crate) struct Connector {
    /// `None` if no CA file is configured.
    pub(crate) tls: Option<ClientConfig>,
    pub(crate) trusts_system_cas: bool,
}

impl HttpConnector for Connector {
    /// Applies the two options that `object_store` changes for token services: plain HTTP and the connect timeout.
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let option = |key| options.get_config_value(&key);
        let mut builder = Client::builder()
            .redirect(Policy::none())
            .https_only(option(ClientConfigKey::AllowHttp).as_deref() != Some("true"))
            // HTTP/2 would limit all transfers to the throughput of one connection.
            .http1_only()
            .dns_resolver(RandomOrder)
            .user_agent(concat!("barnabas/", env!("CARGO_PKG_VERSION")));
        if let Some(timeout) = option(ClientConfigKey::ConnectTimeout) {
            builder =
                builder.connect_timeout(humantime::parse_duration(&timeout).map_err(setup_error)?);
        }
        let jvm = SystemProperties::of_process();
        if jvm.has_proxy() {
            // The metadata services that provide credentials use plain HTTP, and a proxy cannot reach them.
            builder = builder.proxy(Proxy::custom(move |url: &Url| {
                jvm.proxy_for("https", url.host_str()?).filter(|_| url.scheme() == "https")
            }));
        }
        let builder = match &self.tls {
            Some(tls) => builder.tls_backend_preconfigured(tls.clone()),
            None if self.trusts_system_cas => builder,
            None => builder.tls_certs_only([]),
        };
        Ok(HttpClient::new(Service(builder.build().map_err(setup_error)?)))
    }
}

fn setup_error(error: impl std::error::Error + Send + Sync + 'static) -> object_store::Error {
    object_store::Error::Generic { store: "HTTP client", source: Box::new(error) }
}

#[derive(Debug)]
struct Service(Client);

#[async_trait::async_trait]
impl HttpService for Service {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let download = request.extensions().get::<DownloadLimit>().map_or(0, |limit| limit.0);
        let response = self.follow_redirects(request).await?;
        let expected = if response.status().is_success() { download } else { 0 };
        Ok(response.map(|body| limited(body, expected.max(RESPONSE_BYTES_MAX))))
    }
}

fn limited(body: HttpResponseBody, bytes_max: usize) -> HttpResponseBody {
    HttpResponseBody::new(Limited::new(body, bytes_max).map_err(move |error| {
        match error.downcast::<HttpError>() {
            Ok(error) => *error,
            Err(_) => {
                let message = format!("the response exceeds {bytes_max} bytes");
                HttpError::new_boxed(HttpErrorKind::Decode, message.into())
            }
        }
    }))
}

impl Service {
    /// Returns a redirect that it does not follow, which `object_store` reports as an error.
    async fn follow_redirects(&self, mut request: HttpRequest) -> Result<HttpResponse, HttpError> {
        if request.method() == Method::GET {
            for _ in 0..REDIRECTS_MAX {
                let response = self.0.call(request.clone()).await?;
                let Some(next) = redirected(&request, &response) else { return Ok(response) };
                request = next;
            }
        }
        self.0.call(request).await
    }
}

/// Returns the next GET request if `response` is a valid redirect.
fn redirected(request: &HttpRequest, response: &HttpResponse) -> Option<HttpRequest> {
    if !matches!(response.status().as_u16(), 301..=303 | 307 | 308) {
        return None;
    }
    let location = response.headers().get(LOCATION)?.to_str().ok()?;
    let url = Url::parse(&request.uri().to_string()).ok()?.join(location).ok();
    let url = url.filter(|url| matches!(url.scheme(), "http" | "https"))?;
    let mut next = HttpRequest::new(HttpRequestBody::empty());
    *next.uri_mut() = url.as_str().parse().ok()?;
    if let Some(range) = request.headers().get(RANGE) {
        next.headers_mut().insert(RANGE, range.clone());
    }
    Some(next)
}

/// Spreads the connections over all addresses of a store.
struct RandomOrder;

impl Resolve for RandomOrder {
    fn resolve(&self, name: Name) -> Resolving {
        Box::pin(async move {
            let mut addresses: Vec<_> =
                tokio::net::lookup_host((name.as_str(), 0)).await?.collect();
            let random = RandomState::new();
            addresses.order_by_key(|address| random.hash_one(address));
            Ok(Box::new(addresses.into_iter()) as Addrs)
        })
    }
}
