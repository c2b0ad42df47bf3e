//! Turns the errors of `object_store` into a cause and a fix.
//!
//! The original message is not passed on. It can contain the request's URL with a SAS token, and the response body, in
//! which S3 repeats the signed headers with the session token.

use std::error::Error;
use std::time::Duration;

use broker_config::secret::Secret;
use object_store::RetryError;

use crate::error::{BucketError, ErrorKind};

/// The maximum length of the text that is quoted from a server.
const MAX_QUOTED_CHARS: usize = 240;

/// The length below which a secret is not searched for in messages, because it would match ordinary words.
const MIN_SECRET_BYTES: usize = 6;

/// The facts about a store's configuration that its error messages need.
#[derive(Debug, Default)]
pub(crate) struct Diagnosis {
    /// The server's URL, without credentials.
    pub(crate) endpoint: String,
    /// Where credentials are configured for this provider.
    pub(crate) credential_sources: &'static str,
    /// The most common reason why a node lacks its cloud identity, with a leading space. It may be empty.
    pub(crate) identity_hint: &'static str,
    /// The permissions that the provider requires.
    pub(crate) permissions: &'static str,
    /// The region, for S3.
    pub(crate) region: Option<String>,
    /// Whether the bucket is named in the hostname of a server other than Amazon's.
    pub(crate) is_virtual_hosted: bool,
    /// The static credentials, which are removed from the text that a server sends.
    pub(crate) secrets: Vec<Secret>,
}

/// The safe parts of an error.
#[derive(Debug, Default)]
struct Failure {
    /// The HTTP status, or 0 if there was no failed response.
    status: u16,
    /// The provider's error code, such as `NoSuchKey`.
    code: String,
    /// The bucket's region, if the response names it.
    region: Option<String>,
    /// The response's status, code and message, or else the innermost error.
    text: String,
}

impl Failure {
    fn new(error: &(dyn Error + 'static)) -> Self {
        let causes = || std::iter::successors(Some(error), |&error| error.source());
        let response = causes().find_map(|cause| cause.downcast_ref::<RetryError>());
        let Some((status, body)) = response.and_then(|it| Some((it.status()?, it.body()))) else {
            let text = causes().last().map(ToString::to_string).unwrap_or_default();
            return Self { code: deletion_code(error, &text).to_owned(), text, ..Self::default() };
        };
        let body = body.unwrap_or_default();
        let code = element(body, "Code");
        let message = element(body, "Message").and_then(|message| message.lines().next());
        Self {
            status: status.as_u16(),
            code: code.unwrap_or_default().to_owned(),
            region: element(body, "Region").map(str::to_owned),
            text: [Some(status.to_string().as_str()), code, message]
                .into_iter()
                .flatten()
                .collect::<Vec<_>>()
                .join(": "),
        }
    }

    fn kind(&self) -> ErrorKind {
        let mentions = |text: &str| self.text.contains(text);
        match (self.status, self.code.as_str()) {
            (0, "404") if mentions("bucket does not exist") => ErrorKind::NoBucket,
            (_, "NoSuchKey" | "BlobNotFound") | (0, "404") => ErrorKind::NotFound,
            (_, "NoSuchBucket" | "ContainerNotFound") => ErrorKind::NoBucket,
            (416, _) => ErrorKind::TooShort,
            // Some servers send an empty range instead of that status.
            (0, "") if mentions("Wanted range starting at") => ErrorKind::TooShort,
            (_, "AuthorizationHeaderMalformed" | "InvalidRegion") if mentions("egion") => {
                ErrorKind::Region
            }
            (_, "IllegalLocationConstraintException") => ErrorKind::Region,
            (0, "") if mentions("redirect without LOCATION") => ErrorKind::Region,
            (
                _,
                "SignatureDoesNotMatch"
                | "InvalidAccessKeyId"
                | "InvalidToken"
                | "InvalidTokenId"
                | "ExpiredToken"
                | "AuthenticationFailed"
                | "AuthorizationHeaderMalformed"
                | "RequestTimeTooSkewed"
                | "401",
            )
            | (401, _) => ErrorKind::Credentials,
            (_, "SecondLevelDomainForbidden" | "PathStyleDomainForbidden") => ErrorKind::Config,
            (403, _) | (_, "AccessDenied" | "403") => ErrorKind::Permission,
            (408 | 409 | 429, _) | (_, "RequestTimeout") => ErrorKind::Unavailable,
            (300..500, _) => ErrorKind::Config,
            (0, "") if mentions("certificate") => ErrorKind::Certificate,
            _ => ErrorKind::Unavailable,
        }
    }
}

/// Returns the code with which a bulk deletion has failed for one object, or an empty string. Such an error has no response.
fn deletion_code<'a>(error: &(dyn Error + 'static), text: &'a str) -> &'a str {
    match error.downcast_ref::<object_store::Error>() {
        Some(object_store::Error::NotFound { .. }) => "404",
        Some(object_store::Error::PermissionDenied { .. }) => "403",
        Some(object_store::Error::Unauthenticated { .. }) => "401",
        // For S3 and Azure, only the text has the code, as in `... (code: AccessDenied)`.
        _ => text.rsplit_once("(code: ").map_or("", |(_, code)| code.trim_end_matches(')')),
    }
}

/// Returns the text of the first XML element with this name.
fn element<'a>(body: &'a str, name: &str) -> Option<&'a str> {
    let text = body.split_once(&format!("<{name}>"))?.1.split_once('<')?.0;
    Some(text).filter(|text| !text.is_empty())
}

impl Diagnosis {
    /// Explains a failed request to the store.
    pub(crate) fn of_request(&self, error: &(dyn Error + 'static)) -> BucketError {
        let failure = Failure::new(error);
        let Self { endpoint, credential_sources, permissions, .. } = self;
        let kind = failure.kind();
        let (cause, fix) = match kind {
            ErrorKind::NotFound => return BucketError::not_found(),
            ErrorKind::TooShort => {
                ("the object is truncated", "restore it from a backup of the bucket".to_owned())
            }
            ErrorKind::NoBucket => (
                "the bucket does not exist",
                format!(
                    "create it at {endpoint} or correct barnabas.tier.url{}",
                    self.style_hint()
                ),
            ),
            ErrorKind::Credentials if failure.code == "RequestTimeTooSkewed" => {
                ("the request's time is wrong", "synchronize the clock of this node".to_owned())
            }
            ErrorKind::Credentials => {
                ("the store rejected the credentials", format!("check {credential_sources}"))
            }
            ErrorKind::Permission => {
                ("access is denied", format!("grant {permissions}, or check {credential_sources}"))
            }
            ErrorKind::Region => ("the region is wrong", self.region_fix(&failure)),
            ErrorKind::Certificate => (
                "the server's TLS certificate is not trusted",
                format!(
                    "it must be valid for {endpoint}, and barnabas.tier.ca.file must contain its \
                     certificate authority if that is a private one, or the certificate if it is self-signed{}",
                    self.style_hint()
                ),
            ),
            ErrorKind::Config => (
                "the server rejected the request",
                format!("check that barnabas.tier.endpoint ({endpoint}) is the store's API{}", {
                    let is_path_style = self.region.is_some() && !self.is_virtual_hosted;
                    if is_path_style { PATH_STYLE_HINT } else { self.style_hint() }
                }),
            ),
            ErrorKind::Timeout | ErrorKind::Unavailable => (
                "the store is unavailable",
                format!("check that {endpoint} is running and reachable{}", self.style_hint()),
            ),
        };
        BucketError::new(kind, format!("{cause} ({}); {fix}", self.quote(&failure.text)))
    }

    /// Explains a failed request for temporary credentials.
    pub(crate) fn of_token_request(&self, error: &(dyn Error + 'static)) -> BucketError {
        self.without_token(&self.quote(&Failure::new(error).text))
    }

    /// Explains a request for temporary credentials that got no response.
    pub(crate) fn of_token_timeout(&self, timeout: Duration) -> BucketError {
        let millis = timeout.as_millis();
        self.without_token(&format!("the token service did not respond within {millis} ms"))
    }

    fn without_token(&self, cause: &str) -> BucketError {
        let Self { identity_hint, credential_sources, .. } = self;
        let message = format!(
            "no static credentials are set, and the request for temporary ones failed ({cause}); check the \
             node's cloud identity{identity_hint}, or set {credential_sources}"
        );
        BucketError::new(ErrorKind::Credentials, message)
    }

    fn region_fix(&self, failure: &Failure) -> String {
        let used = self.region.as_deref().unwrap_or_default();
        match failure.region.as_deref().filter(|region| *region != used) {
            Some(region) => {
                format!("set barnabas.tier.region={} instead of {used}", self.quote(region))
            }
            None => format!("set barnabas.tier.region to the bucket's region instead of {used}"),
        }
    }

    fn style_hint(&self) -> &'static str {
        if self.is_virtual_hosted { VIRTUAL_HOST_HINT } else { "" }
    }

    /// Returns a short form of `text` without URL queries and known secrets.
    fn quote(&self, text: &str) -> String {
        let words = text.split_whitespace().map(|word| word.split('?').next().unwrap_or(word));
        let mut text = words.collect::<Vec<_>>().join(" ");
        let secrets = self.secrets.iter().map(Secret::reveal);
        for secret in secrets.filter(|secret| secret.len() >= MIN_SECRET_BYTES) {
            text = text.replace(secret, broker_config::value::HIDDEN);
        }
        text.chars().take(MAX_QUOTED_CHARS).collect()
    }
}

const VIRTUAL_HOST_HINT: &str = "; the bucket is named in the hostname, which most self-hosted \
    servers do not support, so try barnabas.tier.path.style=true";

const PATH_STYLE_HINT: &str =
    "; if the server expects the bucket in the hostname, set barnabas.tier.path.style=false";
