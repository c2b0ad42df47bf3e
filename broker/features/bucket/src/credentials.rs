//! Refuses the credential sources of the providers' SDKs that `object_store` lacks.
//!
//! That crate ignores most of them and asks the machine's metadata service instead, so the node would act with an
//! identity that its operator did not choose. The checks follow the order in which the crate selects a source.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use node_common::{bounded_file, json};
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey};
use object_store::azure::{AzureConfigKey, MicrosoftAzureBuilder};
use object_store::gcp::{GoogleCloudStorageBuilder, GoogleConfigKey};
use serde_json::Value;

/// Environment variables by name. None has an empty value.
pub(crate) type Environment = BTreeMap<String, String>;

pub(crate) const AWS_SOURCES: &str = "barnabas.tier.s3.access.key.id and \
    barnabas.tier.s3.secret.access.key, or AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY";
pub(crate) const AZURE_SOURCES: &str =
    "barnabas.tier.azure.account.key or barnabas.tier.azure.sas.token";

/// The variable that names each of AWS's shared files, and its default below the home directory.
const AWS_FILES: [(&str, &str); 2] =
    [("AWS_SHARED_CREDENTIALS_FILE", ".aws/credentials"), ("AWS_CONFIG_FILE", ".aws/config")];

/// The keys with which a profile selects credentials.
const AWS_PROFILE_KEYS: &str =
    "aws_access_key_id credential_process login_session role_arn sso_session sso_start_url";

const GOOGLE_DEFAULT_FILE: &str = ".config/gcloud/application_default_credentials.json";

/// Returns whether a variable has one of the values that `object_store` reads as true.
pub(crate) fn is_enabled(env: &Environment, name: &str) -> bool {
    env.get(name).is_some_and(|it| matches!(&*it.to_lowercase(), "1" | "true" | "on" | "yes" | "y"))
}

fn in_home(env: &Environment, file: &str) -> Option<PathBuf> {
    env.get("HOME").map(|home| Path::new(home).join(file))
}

/// Fails if AWS's SDKs would use other credentials than `builder`.
pub(crate) fn check_aws(builder: &AmazonS3Builder, env: &Environment) -> Result<(), String> {
    let has = |key| builder.get_config_value(&key).is_some();
    let refuse = |source: &str, alternative: &str| {
        Err(format!("{source} is not supported; set {AWS_SOURCES}, or {alternative}"))
    };
    if has(AmazonS3ConfigKey::AccessKeyId)
        || has(AmazonS3ConfigKey::SecretAccessKey)
        || is_enabled(env, "AWS_SKIP_SIGNATURE")
    {
        return Ok(());
    }
    match (has(AmazonS3ConfigKey::WebIdentityTokenFile), has(AmazonS3ConfigKey::RoleArn)) {
        (true, true) => return Ok(()),
        (true, false) => return refuse("AWS_WEB_IDENTITY_TOKEN_FILE alone", "add AWS_ROLE_ARN"),
        (false, true) => return refuse("AWS_ROLE_ARN alone", "add AWS_WEB_IDENTITY_TOKEN_FILE"),
        (false, false) => {}
    }
    for name in ["AWS_PROFILE", "AWS_DEFAULT_PROFILE"] {
        if env.get(name).is_some_and(|profile| profile != "default") {
            return refuse(name, "unset it to use the role of the container or the instance");
        }
    }
    for (name, default) in AWS_FILES {
        let file = env.get(name).map(PathBuf::from).or_else(|| in_home(env, default));
        if let Some(file) = file.filter(|file| has_default_credentials(file)) {
            return refuse(
                &format!("the default profile in {}", file.display()),
                &format!("set {name}=/dev/null to use the role of the container or the instance"),
            );
        }
    }
    if has(AmazonS3ConfigKey::ContainerCredentialsRelativeUri) {
        return Ok(());
    }
    if has(AmazonS3ConfigKey::ContainerCredentialsFullUri) {
        if has(AmazonS3ConfigKey::ContainerAuthorizationTokenFile) {
            return Ok(());
        }
        return refuse(
            "AWS_CONTAINER_CREDENTIALS_FULL_URI without a token file",
            "add AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE",
        );
    }
    if is_enabled(env, "AWS_EC2_METADATA_DISABLED") {
        return Err(format!(
            "there are no credentials, and AWS_EC2_METADATA_DISABLED forbids the instance role; set {AWS_SOURCES}"
        ));
    }
    Ok(())
}

/// Returns whether a shared file selects credentials for the default profile. The SDKs skip a file that they cannot read.
fn has_default_credentials(file: &Path) -> bool {
    let Ok(text) = bounded_file::read_text(file) else { return false };
    let mut is_default = false;
    text.to_utf8_lossy().lines().any(|line| {
        if let Some((section, _)) = line.trim().strip_prefix('[').and_then(|it| it.split_once(']'))
        {
            is_default = section.split_whitespace().last() == Some("default");
        }
        let key = line.split('=').next().unwrap_or_default().trim();
        is_default && AWS_PROFILE_KEYS.split(' ').any(|known| known.eq_ignore_ascii_case(key))
    })
}

/// Fails if `builder` would use the managed identity although the environment names other credentials.
pub(crate) fn check_azure(
    builder: &MicrosoftAzureBuilder,
    env: &Environment,
) -> Result<(), String> {
    use AzureConfigKey as Key;
    let has = |key| builder.get_config_value(&key).is_some();
    let has_client = has(Key::ClientId) && has(Key::AuthorityId);
    if [Key::AccessKey, Key::SasKey, Key::Token, Key::CredentialType].into_iter().any(has)
        || (has_client && (has(Key::ClientSecret) || has(Key::FederatedTokenFile)))
        || is_enabled(env, "AZURE_USE_AZURE_CLI")
    {
        return Ok(());
    }
    const WITHOUT_CLIENT: &str = " without AZURE_CLIENT_ID and AZURE_TENANT_ID";
    let ignored = [
        ("AZURE_CLIENT_SECRET", WITHOUT_CLIENT),
        ("AZURE_FEDERATED_TOKEN_FILE", WITHOUT_CLIENT),
        ("AZURE_STORAGE_CONNECTION_STRING", ""),
        ("AZURE_CLIENT_CERTIFICATE_PATH", ""),
        ("AZURE_PASSWORD", ""),
    ];
    let Some((name, condition)) = ignored.into_iter().find(|(name, _)| env.contains_key(*name))
    else {
        return Ok(());
    };
    Err(format!(
        "{name}{condition} is not supported; set {AZURE_SOURCES}, or unset it to use the managed identity"
    ))
}

/// Explains why `builder` has failed, if the reason is the type of its credentials.
pub(crate) fn explain_google(
    builder: &GoogleCloudStorageBuilder,
    env: &Environment,
) -> Option<String> {
    let path = |key| builder.get_config_value(&key).map(PathBuf::from);
    let key = builder.get_config_value(&GoogleConfigKey::ServiceAccountKey);
    let key_file = path(GoogleConfigKey::ServiceAccount);
    let accepts_users = key.is_none() && key_file.is_none();
    let (source, text) = if let Some(key) = key {
        ("the configured key".to_owned(), key)
    } else {
        let file = key_file
            .or_else(|| path(GoogleConfigKey::ApplicationCredentials))
            .or_else(|| in_home(env, GOOGLE_DEFAULT_FILE))?;
        (file.display().to_string(), bounded_file::read_to_string(file).ok()?)
    };
    let parsed: Value = json::from_slice(text.as_bytes()).ok()?;
    // Other text could be a secret.
    let is_name = |kind: &&str| kind.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'_');
    let kind = parsed.get("type")?.as_str().filter(is_name)?;
    let is_supported = kind == "service_account" || (kind == "authorized_user" && accepts_users);
    (!is_supported).then(|| {
        format!(
            "{source} has the type {kind}, which is not supported; set barnabas.tier.gcs.credentials.file \
             to a service account key, or remove these credentials to use the instance's service account"
        )
    })
}
