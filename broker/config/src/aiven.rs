//! Translates the `rsm.config.*` keys of Aiven's tiered storage plugin for Kafka to `barnabas.tier.*` keys, so that an
//! existing `server.properties` works unchanged. A `barnabas.tier.*` key that is set takes precedence.

use crate::bucket::{self, URL};
use crate::error::ConfigError;
use crate::settings::{Setting, Settings};

const STORAGE: &str = "rsm.config.storage.";
const ENCRYPTION: &str = "rsm.config.encryption.enabled";

/// The URL scheme, the plugin's backend class, and the key with the bucket or the directory.
const BACKENDS: [(&str, &str, &str); 4] = [
    ("s3", "S3Storage", "s3.bucket.name"),
    ("gs", "GcsStorage", "gcs.bucket.name"),
    ("az", "AzureBlobStorage", "azure.container.name"),
    ("file", "FileSystemStorage", "root"),
];

const KEYS: [(&str, &str); 14] = [
    ("s3.endpoint.url", bucket::ENDPOINT),
    ("s3.region", bucket::REGION),
    ("s3.path.style.access.enabled", bucket::PATH_STYLE),
    ("aws.access.key.id", bucket::S3_KEY_ID),
    ("aws.secret.access.key", bucket::S3_SECRET),
    ("aws.session.token", bucket::S3_TOKEN),
    ("gcs.endpoint.url", bucket::ENDPOINT),
    ("gcs.credentials.path", bucket::GCS_FILE),
    ("gcs.credentials.json", bucket::GCS_JSON),
    ("azure.endpoint.url", bucket::ENDPOINT),
    ("azure.account.name", bucket::AZURE_ACCOUNT),
    ("azure.account.key", bucket::AZURE_KEY),
    ("azure.sas.token", bucket::AZURE_SAS),
    ("azure.connection.string", bucket::AZURE_ACCOUNT),
];

/// Replaces the plugin's keys that have an equivalent. As in Kafka, they have no effect unless
/// `remote.log.storage.system.enable` is true or, here, `barnabas.tier.url` is set.
///
/// # Errors
/// The plugin's client-side encryption is enabled, or its credentials come from an unsupported source.
pub(super) fn translate(settings: &mut Settings) -> Result<(), ConfigError> {
    if is_true(settings, "remote.log.storage.system.enable")
        && !settings.contains_key(URL)
        && let Some(url) = take_url(settings)
    {
        settings.insert(URL.to_owned(), url);
    }
    let Some(url) = settings.get(URL).map(|url| url.value.trim().to_owned()) else { return Ok(()) };
    if is_true(settings, ENCRYPTION) {
        let message = format!(
            "{ENCRYPTION}=true: Barnabas does not encrypt objects itself; enable the bucket's \
             server-side encryption and remove this config"
        );
        return Err(ConfigError::Rejected { at: settings.get(ENCRYPTION).into(), message });
    }
    check_provider(settings)?;
    for (theirs, ours) in KEYS.into_iter().filter(|(_, ours)| bucket::applies_to(ours, &url)) {
        let Some(setting) = settings.remove(&format!("{STORAGE}{theirs}")) else { continue };
        let values = match theirs {
            "azure.connection.string" => split_connection_string(&setting.value),
            _ => vec![(ours, setting.value)],
        };
        for (key, value) in values {
            let origin = setting.origin.clone();
            settings.entry(key.to_owned()).or_insert(Setting { value, origin });
        }
    }
    Ok(())
}

/// Fails unless the plugin's class for AWS credentials reads a source that the node reads too.
fn check_provider(settings: &Settings) -> Result<(), ConfigError> {
    const SUPPORTED: [&str; 6] = [
        "",
        "Default",
        "EnvironmentVariable",
        "WebIdentityTokenFile",
        "Container",
        "InstanceProfile",
    ];
    let key = format!("{STORAGE}aws.credentials.provider.class");
    let class = settings.get(&key).and_then(|it| it.value.trim().rsplit('.').next());
    if class.is_none_or(|it| SUPPORTED.contains(&it.trim_end_matches("CredentialsProvider"))) {
        return Ok(());
    }
    let reason = "Java classes cannot be loaded; remove this config, and set \
                  barnabas.tier.s3.access.key.id or use a cloud identity";
    Err(ConfigError::rejected(&key, settings.get(&key), reason))
}

fn is_true(settings: &Settings, key: &str) -> bool {
    settings.get(key).is_some_and(|setting| setting.value.trim().eq_ignore_ascii_case("true"))
}

/// Removes the backend class, the bucket and the key prefix, and returns the equivalent URL.
fn take_url(settings: &mut Settings) -> Option<Setting> {
    let class_key = format!("{STORAGE}backend.class");
    let class = settings.get(&class_key)?.value.trim().rsplit('.').next()?;
    let (scheme, _, key) = BACKENDS.into_iter().find(|backend| backend.1 == class)?;
    let Setting { value: name, origin } = settings.remove(&format!("{STORAGE}{key}"))?;
    settings.remove(&class_key);
    let prefix = settings.remove("rsm.config.key.prefix").map(|prefix| prefix.value);
    let prefix = prefix.as_deref().unwrap_or_default().trim().trim_matches('/');
    let url = format!("{scheme}://{}/{prefix}", name.trim().trim_end_matches('/'));
    Some(Setting { value: url.trim_end_matches('/').to_owned(), origin })
}

/// Returns the configs in an Azure connection string, which has the form `Name=value;Name=value`.
fn split_connection_string(text: &str) -> Vec<(&'static str, String)> {
    let field = |name: &str| {
        let mut fields = text.split(';').filter_map(|field| field.trim().split_once('='));
        fields.find(|field| field.0.eq_ignore_ascii_case(name)).map(|field| field.1.to_owned())
    };
    let endpoint = field("BlobEndpoint").or_else(|| {
        let protocol = field("DefaultEndpointsProtocol").unwrap_or_else(|| "https".to_owned());
        Some(format!("{protocol}://{}.blob.{}", field("AccountName")?, field("EndpointSuffix")?))
    });
    // A connection string with a SAS token names the account only in its endpoint.
    let account = field("AccountName")
        .or_else(|| Some(endpoint.as_ref()?.split_once("://")?.1.split_once('.')?.0.to_owned()));
    let configs = [
        (bucket::AZURE_ACCOUNT, account),
        (bucket::AZURE_KEY, field("AccountKey")),
        (bucket::AZURE_SAS, field("SharedAccessSignature")),
        (bucket::ENDPOINT, endpoint),
    ];
    configs.into_iter().filter_map(|(key, value)| Some((key, value?))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::Origin;

    #[test]
    fn rejects_a_source_of_credentials_that_the_node_would_replace() {
        let check = |name: &str| {
            let value =
                format!("software.amazon.awssdk.auth.credentials.{name}CredentialsProvider");
            let setting = Setting { value, origin: Origin::Override };
            check_provider(&Settings::from([(
                format!("{STORAGE}aws.credentials.provider.class"),
                setting,
            )]))
        };
        assert!(check("Default").is_ok());
        assert!(check("Profile").unwrap_err().to_string().contains("use a cloud identity"));
    }
}
