//! Creates the backend for a URL. A config takes precedence over the provider's environment variables.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use broker_config::bucket::{
    AzureConfig, BucketConfig, GcsConfig, S3Config, Store, parse_endpoint,
};
use broker_config::secret::Secret;
use node_common::bounded_file;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey};
use object_store::azure::{AzureConfigKey, MicrosoftAzureBuilder};
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::{BackoffConfig, ClientOptions, RetryConfig};
use url::Url;

use crate::bucket::Bucket;
use crate::cloud::{Client, Cloud};
use crate::credentials::{self, Environment, is_enabled};
use crate::diagnosis::Diagnosis;
use crate::directory::Directory;
use crate::error::{BucketError, ErrorKind};
use crate::http::Connector;
use crate::tls;

/// A few quick retries hide a closed idle connection or a single 503 response. Callers handle longer outages, so that
/// the cause becomes visible in the status.
const RETRIES: RetryConfig = RetryConfig {
    backoff: BackoffConfig {
        init_backoff: Duration::from_millis(50),
        max_backoff: Duration::from_secs(1),
        base: 2.0,
    },
    max_retries: 3,
    retry_timeout: Duration::from_secs(10),
};

impl Bucket {
    /// Opens the configured object store. It reads the CA and credential files, but sends no request.
    ///
    /// # Errors
    /// A config or an environment variable is invalid, such a file cannot be read, or the environment selects
    /// credentials that are not supported.
    pub fn open(config: &BucketConfig) -> Result<Self, BucketError> {
        let variables = std::env::vars_os().filter_map(|(name, value)| {
            Some((name.into_string().ok()?, value.to_str()?.trim().to_owned()))
        });
        Self::open_in(config, &variables.filter(|(_, value)| !value.is_empty()).collect())
    }

    pub(crate) fn open_in(config: &BucketConfig, env: &Environment) -> Result<Self, BucketError> {
        let opened = match &config.store {
            Store::Directory(root) => {
                let backend = Arc::new(Directory::new(root));
                return Ok(Self::new(&config.url, backend).with_timeout(config.timeout));
            }
            Store::S3(s3) => open_s3(config, s3, env),
            Store::Gcs(gcs) => open_gcs(config, gcs, env),
            Store::Azure(azure) => open_azure(config, azure, env),
        };
        let (client, diagnosis) = opened.map_err(|reason| {
            BucketError::new(ErrorKind::Config, reason).during(format_args!("open {}", config.url))
        })?;
        let separator = if config.prefix.is_empty() { "" } else { "/" };
        let prefix = format!("{}{separator}", config.prefix);
        // The token request must time out first, or the store would be blamed.
        let cloud = Cloud { client, prefix, diagnosis, token_timeout: config.timeout / 2 };
        Ok(Self::new(&config.url, Arc::new(cloud)).with_timeout(config.timeout))
    }
}

/// Returns the first of these variables that is set.
fn first_of<'a>(env: &'a Environment, names: &[&str]) -> Option<&'a str> {
    names.iter().find_map(|name| env.get(*name)).map(String::as_str)
}

/// Returns the variables with this prefix that are options of a builder of `object_store`.
fn options<'a, K: std::str::FromStr>(
    env: &'a Environment,
    prefix: &'a str,
) -> impl Iterator<Item = (K, &'a str)> {
    let variables = env.iter().filter(move |(name, _)| name.starts_with(prefix));
    variables.filter_map(|(name, value)| Some((name.to_lowercase().parse().ok()?, value.as_str())))
}

/// Returns the configured endpoint, or else that of the first of these variables.
fn custom_endpoint(
    config: &BucketConfig,
    env: &Environment,
    names: &[&str],
) -> Result<Option<String>, String> {
    let endpoint = config.endpoint.as_deref().or_else(|| first_of(env, names));
    let parsed = endpoint.map(parse_endpoint).transpose();
    parsed.map_err(|reason| format!("{} is not valid: {reason}", names.join(" or ")))
}

/// Returns the URL of one of Amazon's services. The builder's own defaults are wrong in China.
fn amazon_endpoint(service: &str, region: &str) -> String {
    let domain = if region.starts_with("cn-") { "amazonaws.com.cn" } else { "amazonaws.com" };
    format!("https://{service}.{region}.{domain}")
}

/// Returns the start of the hostname of Amazon's server for `bucket`.
fn s3_service(bucket: &str, env: &Environment) -> String {
    let dualstack = if is_enabled(env, "AWS_USE_DUALSTACK_ENDPOINT") { ".dualstack" } else { "" };
    // The name of a directory bucket is NAME--ZONE--x-s3.
    match bucket.rsplit("--").nth(1).filter(|_| is_enabled(env, "AWS_S3_EXPRESS")) {
        Some(zone) => format!("s3express-{zone}{dualstack}"),
        None => format!("s3{dualstack}"),
    }
}

/// Returns the URL to pass to the builder. With path style, the builder appends the bucket itself.
fn s3_endpoint(bucket: &str, endpoint: String, path_style: bool) -> Result<String, String> {
    if path_style {
        return Ok(endpoint);
    }
    if Url::parse(&endpoint).is_ok_and(|url| url.domain().is_none()) {
        return Err(format!(
            "the bucket cannot be named in the hostname, because {endpoint} is an IP address; \
             set barnabas.tier.path.style=true"
        ));
    }
    Ok(endpoint.replacen("://", &format!("://{bucket}."), 1))
}

fn open_s3(
    config: &BucketConfig,
    s3: &S3Config,
    env: &Environment,
) -> Result<(Client, Diagnosis), String> {
    let (builder, diagnosis) = s3_builder(config, s3, env)?;
    credentials::check_aws(&builder, env)?;
    let ca_file = config.ca_file.as_deref().or_else(|| env.get("AWS_CA_BUNDLE").map(Path::new));
    let store = build(&diagnosis.endpoint, ca_file, |options, http| {
        builder.clone().with_client_options(options).with_http_connector(http).build()
    })?;
    Ok((Client::S3(store), diagnosis))
}

pub(crate) fn s3_builder(
    config: &BucketConfig,
    s3: &S3Config,
    env: &Environment,
) -> Result<(AmazonS3Builder, Diagnosis), String> {
    let region =
        s3.region.as_deref().or_else(|| first_of(env, &["AWS_REGION", "AWS_DEFAULT_REGION"]));
    let region = region.unwrap_or("us-east-1");
    let custom = custom_endpoint(config, env, &["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"])?;
    let is_custom = custom.is_some();
    // Amazon's wildcard certificate does not cover a bucket name with a dot.
    let path_style = s3.path_style.unwrap_or(is_custom || config.name.contains('.'));
    let server = custom.unwrap_or_else(|| amazon_endpoint(&s3_service(&config.name, env), region));
    let endpoint = s3_endpoint(&config.name, server, path_style)?;
    let mut builder = AmazonS3Builder::new()
        .with_config(AmazonS3ConfigKey::StsEndpoint, amazon_endpoint("sts", region));
    // The crate knows this variable of AWS's SDKs only under another name.
    if let Some(url) = env.get("AWS_EC2_METADATA_SERVICE_ENDPOINT") {
        builder = builder.with_metadata_endpoint(url.trim_end_matches('/'));
    }
    for (key, value) in options::<AmazonS3ConfigKey>(env, "AWS_") {
        // A session token is valid only with its own access key.
        if key != AmazonS3ConfigKey::Token || s3.access_key.is_none() {
            builder = builder.with_config(key, value);
        }
    }
    if let Some((id, secret)) = &s3.access_key {
        builder = builder.with_access_key_id(id.reveal()).with_secret_access_key(secret.reveal());
    }
    if let Some(token) = &s3.session_token {
        builder = builder.with_token(token.reveal());
    }
    let keys = [
        AmazonS3ConfigKey::AccessKeyId,
        AmazonS3ConfigKey::SecretAccessKey,
        AmazonS3ConfigKey::Token,
    ];
    let secrets: Vec<String> =
        keys.iter().filter_map(|key| builder.get_config_value(key)).collect();
    // The crate panics on a value that is not valid in an HTTP header.
    if secrets
        .iter()
        .map(String::as_str)
        .chain([region])
        .any(|value| value.contains(char::is_control))
    {
        return Err(
            "the region or a credential contains a line break or another control character"
                .to_owned(),
        );
    }
    let builder = builder
        .with_bucket_name(&config.name)
        .with_region(region)
        .with_config(AmazonS3ConfigKey::S3Endpoint, &endpoint)
        .with_virtual_hosted_style_request(!path_style)
        .with_retry(RETRIES);
    let diagnosis = Diagnosis {
        endpoint,
        credential_sources: credentials::AWS_SOURCES,
        identity_hint: " (a container on EC2 needs a metadata hop limit of 2)",
        permissions: "s3:PutObject, s3:GetObject, s3:DeleteObject and s3:ListBucket",
        region: Some(region.to_owned()),
        is_virtual_hosted: is_custom && !path_style,
        secrets: secrets.into_iter().map(Secret::new).collect(),
    };
    Ok((builder, diagnosis))
}

fn open_gcs(
    config: &BucketConfig,
    gcs: &GcsConfig,
    env: &Environment,
) -> Result<(Client, Diagnosis), String> {
    let endpoint = custom_endpoint(config, env, &["GOOGLE_BASE_URL"])?;
    let endpoint = endpoint.unwrap_or_else(|| "https://storage.googleapis.com".to_owned());
    let builder = GoogleCloudStorageBuilder::new();
    let builder = match (&gcs.credentials_file, &gcs.credentials_json) {
        (Some(file), _) => {
            let key = bounded_file::read_to_string(file)
                .map_err(|error| format!("cannot read the credentials file {file}: {error}"))?;
            builder.with_service_account_key(key)
        }
        (_, Some(json)) => builder.with_service_account_key(json.reveal()),
        _ => options(env, "GOOGLE_").fold(builder, |it, (key, value)| it.with_config(key, value)),
    };
    let builder =
        builder.with_bucket_name(&config.name).with_base_url(&endpoint).with_retry(RETRIES);
    let ca_file = config.ca_file.as_deref();
    let store = build(&endpoint, ca_file, |options, http| {
        builder.clone().with_client_options(options).with_http_connector(http).build()
    });
    let store =
        store.map_err(|reason| credentials::explain_google(&builder, env).unwrap_or(reason))?;
    let diagnosis = Diagnosis {
        endpoint,
        credential_sources: "barnabas.tier.gcs.credentials.file or GOOGLE_APPLICATION_CREDENTIALS",
        permissions: "the role roles/storage.objectUser",
        ..Diagnosis::default()
    };
    Ok((Client::Gcs(store), diagnosis))
}

fn open_azure(
    config: &BucketConfig,
    azure: &AzureConfig,
    env: &Environment,
) -> Result<(Client, Diagnosis), String> {
    let account = azure.account_name.as_deref();
    let account = account
        .or_else(|| first_of(env, &["AZURE_STORAGE_ACCOUNT_NAME", "AZURE_STORAGE_ACCOUNT"]))
        .filter(|account| account.bytes().all(|byte| byte.is_ascii_alphanumeric()))
        .ok_or("set barnabas.tier.azure.account.name to the name of the storage account")?;
    let endpoint = custom_endpoint(config, env, &["AZURE_STORAGE_ENDPOINT"])?;
    let endpoint = endpoint.unwrap_or_else(|| format!("https://{account}.blob.core.windows.net"));
    // The first name is that of the Azure CLI, and the second is set by App Service and Container Apps.
    let aliases = [
        ("AZURE_STORAGE_KEY", AzureConfigKey::AccessKey),
        ("IDENTITY_ENDPOINT", AzureConfigKey::MsiEndpoint),
    ];
    let aliases =
        aliases.into_iter().filter_map(|(name, key)| Some((key, env.get(name)?.as_str())));
    let variables = aliases.chain(options(env, "AZURE_"));
    let builder = MicrosoftAzureBuilder::new();
    let builder = match (&azure.account_key, &azure.sas_token) {
        (Some(key), _) => builder.with_access_key(key.reveal()),
        (_, Some(token)) => builder.with_config(AzureConfigKey::SasKey, token.reveal()),
        _ => variables.fold(builder, |it, (key, value)| it.with_config(key, value)),
    };
    credentials::check_azure(&builder, env)?;
    let builder = builder
        .with_account(account)
        .with_container_name(&config.name)
        .with_endpoint(endpoint.clone())
        .with_retry(RETRIES);
    let ca_file = config.ca_file.as_deref();
    let store = build(&endpoint, ca_file, |options, http| {
        builder.clone().with_client_options(options).with_http_connector(http).build()
    })?;
    let keys = [AzureConfigKey::AccessKey, AzureConfigKey::SasKey, AzureConfigKey::ClientSecret];
    let diagnosis = Diagnosis {
        endpoint,
        credential_sources: credentials::AZURE_SOURCES,
        identity_hint: " (a pod on AKS needs the label azure.workload.identity/use=true)",
        permissions: "the role Storage Blob Data Contributor",
        secrets: keys
            .iter()
            .filter_map(|key| builder.get_config_value(key))
            .map(Secret::new)
            .collect(),
        ..Diagnosis::default()
    };
    Ok((Client::Azure(store), diagnosis))
}

/// Builds a provider's client with the HTTP options for `endpoint`.
fn build<T>(
    endpoint: &str,
    ca_file: Option<&Path>,
    builder: impl Fn(ClientOptions, Connector) -> object_store::Result<T>,
) -> Result<T, String> {
    // The crate panics when it sends a request to an invalid URL.
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-._~:/[]".contains(&byte);
    if Url::parse(endpoint).is_err() || !endpoint.bytes().all(is_plain) {
        return Err(format!("{endpoint} is not a valid URL; correct the endpoint or the region"));
    }
    let is_http = endpoint.starts_with("http://");
    let options = ClientOptions::new().with_allow_http(is_http);
    let tls = ca_file.map(tls::client_config).transpose()?;
    let connector = Connector { tls, trusts_system_cas: true };
    let lacks_system_certificates = |error: &object_store::Error| {
        format!("{error:?}").contains("No CA certificates were loaded")
    };
    let built = match builder(options.clone(), connector.clone()) {
        Err(error) if lacks_system_certificates(&error) && is_http => {
            builder(options, Connector { trusts_system_cas: false, ..connector })
        }
        other => other,
    };
    built.map_err(|error| {
        if lacks_system_certificates(&error) {
            return "this system has no CA certificates; install the package ca-certificates or set \
                    barnabas.tier.ca.file"
                .to_owned();
        }
        // A JSON parser quotes the value that it rejects, which may be a private key.
        let text = error.to_string();
        let cause = text.split(['"', '`']).next().unwrap_or_default();
        format!("the credentials or the CA file are not valid: {}", cause.trim_end())
    })
}
