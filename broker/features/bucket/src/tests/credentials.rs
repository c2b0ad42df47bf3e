//! Tests of the selection of credentials and of Amazon's endpoints. They send no request.

use std::fs;

use broker_config::bucket::Store;
use object_store::aws::AmazonS3ConfigKey::{MetadataEndpoint, S3Endpoint, StsEndpoint};

use super::{load, open};
use crate::open::s3_builder;

/// Splits `NAME=VALUE` pairs that are separated by whitespace.
fn pairs(variables: &str) -> Vec<(&str, &str)> {
    variables.split_whitespace().filter_map(|pair| pair.split_once('=')).collect()
}

/// Asserts that the bucket is refused with this text, or opens if the text is empty.
fn assert_opens(configs: &str, variables: &str, refusal: &str) {
    let error = open(configs, &pairs(variables)).err().map(|it| it.to_string()).unwrap_or_default();
    assert_eq!(error.is_empty(), refusal.is_empty(), "{variables}: {error}");
    assert!(error.contains(refusal) && !error.contains("hunter2"), "{variables}: {error}");
}

#[test]
fn variables_that_would_be_ignored_are_refused() {
    let s3 = ".url=s3://b .endpoint=http://127.0.0.1:1";
    let azure = ".url=az://c .endpoint=http://127.0.0.1:1 .azure.account.name=a";
    for (configs, variables, refusal) in [
        (s3, "", ""),
        (s3, "AWS_PROFILE=p", "AWS_PROFILE is not supported"),
        (s3, "AWS_PROFILE=default", ""),
        (s3, "AWS_PROFILE=p AWS_SKIP_SIGNATURE=true", ""),
        (s3, "AWS_PROFILE=p AWS_ACCESS_KEY_ID=a AWS_SECRET_ACCESS_KEY=b", ""),
        (&format!("{s3} .s3.access.key.id=a .s3.secret.access.key=b"), "AWS_PROFILE=p", ""),
        (s3, "AWS_ROLE_ARN=r", "add AWS_WEB_IDENTITY_TOKEN_FILE"),
        (s3, "AWS_WEB_IDENTITY_TOKEN_FILE=f", "add AWS_ROLE_ARN"),
        (s3, "AWS_ROLE_ARN=r AWS_WEB_IDENTITY_TOKEN_FILE=f AWS_EC2_METADATA_DISABLED=true", ""),
        (s3, "AWS_CONTAINER_CREDENTIALS_FULL_URI=http://127.0.0.1:1", "without a token file"),
        (s3, "AWS_EC2_METADATA_DISABLED=true", "forbids the instance role"),
        (azure, "AZURE_CLIENT_ID=c", ""),
        (azure, "AZURE_STORAGE_CONNECTION_STRING=hunter2", "AZURE_STORAGE_CONNECTION_STRING is"),
        (azure, "AZURE_STORAGE_CONNECTION_STRING=hunter2 AZURE_STORAGE_KEY=c2VjcmV0", ""),
        (azure, "AZURE_CLIENT_CERTIFICATE_PATH=f", "AZURE_CLIENT_CERTIFICATE_PATH is"),
        (azure, "AZURE_CLIENT_SECRET=hunter2 AZURE_CLIENT_ID=c", "AZURE_TENANT_ID"),
        (azure, "AZURE_FEDERATED_TOKEN_FILE=f AZURE_TENANT_ID=t", "without AZURE_CLIENT_ID"),
        (azure, "AZURE_FEDERATED_TOKEN_FILE=f AZURE_TENANT_ID=t AZURE_CLIENT_ID=c", ""),
    ] {
        assert_opens(configs, variables, refusal);
    }
}

#[test]
fn only_a_default_profile_with_credentials_is_refused() {
    let s3 = ".url=s3://b .endpoint=http://127.0.0.1:1";
    for (name, text, remedy) in [
        (
            "credentials",
            "[default]\r\naws_access_key_id = hunter2\r\n",
            "AWS_SHARED_CREDENTIALS_FILE",
        ),
        ("config", "[profile a]\n[default] # ours\nrole_arn=hunter2", "AWS_CONFIG_FILE"),
        ("credentials", "[other]\naws_access_key_id = hunter2", ""),
        ("config", "[default]\nregion = r\n# role_arn = r\n[profile a]\nrole_arn = r", ""),
    ] {
        let home = tempfile::tempdir().unwrap();
        let file = home.path().join(".aws").join(name);
        fs::create_dir(home.path().join(".aws")).unwrap();
        fs::write(&file, text).unwrap();
        let home = format!("HOME={}", home.path().display());
        if remedy.is_empty() {
            assert_opens(s3, &home, "");
            continue;
        }
        assert_opens(s3, &home, &format!("set {remedy}=/dev/null"));
        assert_opens(s3, &format!("{home} {remedy}=/dev/null"), "");
        let file = file.display().to_string();
        assert_opens(s3, &format!("{remedy}={file}"), &file);
    }
}

#[test]
fn an_unsupported_type_of_google_credentials_is_named() {
    let gcs = ".url=gs://b .endpoint=http://127.0.0.1:1";
    let file = tempfile::NamedTempFile::new().unwrap();
    let path = file.path().display();
    for (kind, refusal) in [
        ("external_account", "has the type external_account, which is not supported"),
        ("impersonated_service_account", "has the type impersonated_service_account"),
        ("service_account", "are not valid"),
        ("hunter2", "are not valid"),
    ] {
        fs::write(&file, format!(r#"{{"type":"{kind}","client_secret":"hunter2"}}"#)).unwrap();
        assert_opens(gcs, &format!("GOOGLE_APPLICATION_CREDENTIALS={path}"), refusal);
        assert_opens(&format!("{gcs} .gcs.credentials.file={path}"), "", refusal);
    }
}

#[test]
fn amazons_endpoints_follow_the_region_and_the_environment() {
    let express = "b--use1-az4--x-s3";
    for (name, variables, key, expected) in [
        ("b", "", S3Endpoint, "https://b.s3.us-east-1.amazonaws.com"),
        ("b", "", StsEndpoint, "https://sts.us-east-1.amazonaws.com"),
        ("b", "AWS_REGION=cn-north-1", StsEndpoint, "https://sts.cn-north-1.amazonaws.com.cn"),
        ("b", "AWS_ENDPOINT_URL_STS=https://sts.test", StsEndpoint, "https://sts.test"),
        ("b", "AWS_EC2_METADATA_SERVICE_ENDPOINT=http://m/", MetadataEndpoint, "http://m"),
        (
            "b.c",
            "AWS_USE_DUALSTACK_ENDPOINT=true AWS_REGION=cn-north-1",
            S3Endpoint,
            "https://s3.dualstack.cn-north-1.amazonaws.com.cn",
        ),
        ("b", "AWS_USE_DUALSTACK_ENDPOINT=true AWS_ENDPOINT_URL=http://h", S3Endpoint, "http://h"),
        (
            express,
            "AWS_S3_EXPRESS=true AWS_USE_DUALSTACK_ENDPOINT=false",
            S3Endpoint,
            "https://b--use1-az4--x-s3.s3express-use1-az4.us-east-1.amazonaws.com",
        ),
    ] {
        let config = load(&format!(".url=s3://{name}")).unwrap().unwrap();
        let Store::S3(s3) = &config.store else { unreachable!() };
        let env = pairs(variables).into_iter().map(|(name, value)| (name.into(), value.into()));
        let (builder, _) = s3_builder(&config, s3, &env.collect()).unwrap();
        assert_eq!(builder.get_config_value(&key).unwrap(), expected, "{variables}");
    }
}
