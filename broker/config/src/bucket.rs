//! The location of the object store of tiered storage, and the credentials for it.
//!
//! A URL with credentials is rejected, so the URL and the endpoint can appear in logs and in DescribeConfigs.

use std::path::PathBuf;
use std::time::Duration;

use crate::error::ConfigError;
use crate::reader::Reader;
use crate::secret::Secret;
use crate::settings::may_hold_credentials;

pub(crate) const URL: &str = "barnabas.tier.url";
pub(crate) const ENDPOINT: &str = "barnabas.tier.endpoint";
pub(crate) const REGION: &str = "barnabas.tier.region";
pub(crate) const PATH_STYLE: &str = "barnabas.tier.path.style";
const CA_FILE: &str = "barnabas.tier.ca.file";
pub(crate) const S3_KEY_ID: &str = "barnabas.tier.s3.access.key.id";
pub(crate) const S3_SECRET: &str = "barnabas.tier.s3.secret.access.key";
pub(crate) const S3_TOKEN: &str = "barnabas.tier.s3.session.token";
pub(crate) const AZURE_ACCOUNT: &str = "barnabas.tier.azure.account.name";
pub(crate) const AZURE_KEY: &str = "barnabas.tier.azure.account.key";
pub(crate) const AZURE_SAS: &str = "barnabas.tier.azure.sas.token";
pub(crate) const GCS_FILE: &str = "barnabas.tier.gcs.credentials.file";
pub(crate) const GCS_JSON: &str = "barnabas.tier.gcs.credentials.json";

/// The keys that apply only to some URL schemes.
const SCHEMES: [(&[&str], &[&str]); 4] = [
    (&[ENDPOINT, CA_FILE], &["s3://", "gs://", "az://"]),
    (&[REGION, PATH_STYLE, S3_KEY_ID, S3_SECRET, S3_TOKEN], &["s3://"]),
    (&[AZURE_ACCOUNT, AZURE_KEY, AZURE_SAS], &["az://"]),
    (&[GCS_FILE, GCS_JSON], &["gs://"]),
];

/// The object store. A value that is `None` comes from the provider's environment variables or has its default.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BucketConfig {
    /// The URL, without a trailing slash.
    pub url: String,
    pub store: Store,
    /// The name of the bucket or the container. Empty for a directory.
    pub name: String,
    /// The start of all keys, without a leading or trailing slash. It may be empty.
    pub prefix: String,
    /// The server's URL, without a trailing slash.
    pub endpoint: Option<String>,
    /// A PEM file with CAs that are trusted in addition to those of the system.
    pub ca_file: Option<PathBuf>,
    /// The time after which a request without progress fails.
    pub timeout: Duration,
}

/// The type of an object store, with the configs that only this type has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Store {
    Directory(PathBuf),
    S3(S3Config),
    Gcs(GcsConfig),
    Azure(AzureConfig),
}

/// The configs for Amazon S3 and compatible servers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct S3Config {
    pub region: Option<String>,
    pub path_style: Option<bool>,
    /// The access key ID and the secret access key.
    pub access_key: Option<(Secret, Secret)>,
    pub session_token: Option<Secret>,
}

/// The configs for Google Cloud Storage. At most one is set.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GcsConfig {
    pub credentials_file: Option<String>,
    pub credentials_json: Option<Secret>,
}

/// The configs for Azure Blob Storage. At most one of the secrets is set.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AzureConfig {
    pub account_name: Option<String>,
    pub account_key: Option<Secret>,
    pub sas_token: Option<Secret>,
}

impl BucketConfig {
    /// Returns the config for `url`, with defaults for everything else.
    ///
    /// # Errors
    /// The reason why the URL is invalid. It does not repeat the URL.
    pub fn new(url: &str) -> Result<Self, String> {
        const FORMS: &str = "expected s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX \
                             or file:///DIRECTORY, where the prefix is optional";
        let url = url.trim().trim_end_matches('/');
        let (scheme, rest) = url.split_once("://").ok_or(FORMS)?;
        let (name, prefix) = rest.split_once('/').unwrap_or((rest, ""));
        let (store, prefix) = match scheme {
            "file" if name.is_empty() => (Store::Directory(rest.into()), ""),
            _ if may_hold_credentials(url) => return Err(NO_CREDENTIALS.to_owned()),
            "s3" if is_name(name) => (Store::S3(S3Config::default()), prefix),
            "gs" if is_name(name) => (Store::Gcs(GcsConfig::default()), prefix),
            "az" if is_name(name) => (Store::Azure(AzureConfig::default()), prefix),
            _ => return Err(FORMS.to_owned()),
        };
        if !prefix.is_empty() && !prefix.split('/').all(is_name) {
            return Err(
                "the prefix must consist of names that are separated by one '/' and contain \
                        only ASCII letters, digits, '.', '_' and '-'"
                    .to_owned(),
            );
        }
        Ok(Self {
            url: url.to_owned(),
            store,
            name: name.to_owned(),
            prefix: prefix.to_owned(),
            endpoint: None,
            ca_file: None,
            timeout: Duration::from_secs(30),
        })
    }

    /// Returns `None` if no URL is set. An empty value counts as unset.
    pub(crate) fn read(reader: &Reader<'_>) -> Result<Option<Self>, ConfigError> {
        let url = reader.given(URL);
        let config =
            url.map(Self::new).transpose().map_err(|reason| reader.rejected(URL, reason))?;
        for (keys, schemes) in SCHEMES {
            let applies = url.is_some_and(|url| schemes.iter().any(|it| url.starts_with(it)));
            if let Some(key) = keys.iter().find(|key| !applies && reader.given(key).is_some()) {
                let reason = format!("it needs a {URL} that starts with {}", schemes.join(" or "));
                return Err(reader.rejected(key, reason));
            }
        }
        let Some(mut config) = config else { return Ok(None) };
        let endpoint = reader.given(ENDPOINT).map(parse_endpoint).transpose();
        config.endpoint = endpoint.map_err(|reason| reader.rejected(ENDPOINT, reason))?;
        config.ca_file = reader.given(CA_FILE).map(PathBuf::from);
        config.timeout = reader.millis("barnabas.tier.timeout.ms");
        config.store.read(reader)?;
        Ok(Some(config))
    }
}

impl Store {
    fn read(&mut self, reader: &Reader<'_>) -> Result<(), ConfigError> {
        let text = |key: &str| reader.given(key).map(str::to_owned);
        let secret = |key: &str| reader.given(key).map(Secret::new);
        for (key, needed) in [(S3_KEY_ID, S3_SECRET), (S3_SECRET, S3_KEY_ID), (S3_TOKEN, S3_KEY_ID)]
        {
            if text(key).is_some() && text(needed).is_none() {
                return Err(reader.rejected(key, format!("{needed} must be set too")));
            }
        }
        for (key, other) in [(AZURE_KEY, AZURE_SAS), (GCS_FILE, GCS_JSON)] {
            if text(key).is_some() && text(other).is_some() {
                return Err(reader.rejected(key, format!("{other} is set too; remove one of them")));
            }
        }
        match self {
            Self::Directory(_) => {}
            Self::S3(s3) => {
                s3.region = text(REGION);
                s3.path_style = text(PATH_STYLE).map(|_| reader.flag(PATH_STYLE));
                s3.access_key = secret(S3_KEY_ID).zip(secret(S3_SECRET));
                s3.session_token = secret(S3_TOKEN);
            }
            Self::Gcs(gcs) => {
                gcs.credentials_file = text(GCS_FILE);
                gcs.credentials_json = secret(GCS_JSON);
            }
            Self::Azure(azure) => {
                azure.account_name = text(AZURE_ACCOUNT);
                azure.account_key = secret(AZURE_KEY);
                azure.sas_token = secret(AZURE_SAS);
            }
        }
        Ok(())
    }
}

const NO_CREDENTIALS: &str = "the URL must not contain a user, a password or a query; pass credentials \
    in barnabas.tier.s3.*, barnabas.tier.gcs.* or barnabas.tier.azure.*, or in the provider's environment variables";

/// Returns whether `key` applies to a bucket with this URL.
pub(crate) fn applies_to(key: &str, url: &str) -> bool {
    let mut schemes = SCHEMES.iter().filter(|(keys, _)| keys.contains(&key)).flat_map(|it| it.1);
    schemes.any(|scheme| url.starts_with(scheme))
}

/// Returns the URL of a server without its trailing slash.
///
/// # Errors
/// The reason why it is invalid. It does not repeat the URL.
pub fn parse_endpoint(url: &str) -> Result<String, &'static str> {
    if may_hold_credentials(url) {
        return Err(NO_CREDENTIALS);
    }
    match url.trim_end_matches('/') {
        url if url.starts_with("https://") || url.starts_with("http://") => Ok(url.to_owned()),
        _ => Err("expected https://HOST:PORT or http://HOST:PORT, where the port is optional"),
    }
}

fn is_name(name: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    !matches!(name, "" | "." | "..") && name.bytes().all(is_allowed)
}
