//! Tests of the configs that select the store, including those of Aiven's plugin.

use super::{load, open};

#[test]
fn invalid_configs_are_rejected_with_the_fix() {
    for (configs, expected) in [
        (".url=ftp://host", "expected s3://BUCKET/PREFIX"),
        (".url=file://relative/path", "file:///DIRECTORY"),
        (".url=file:///", "file:///DIRECTORY"),
        (".url=s3://b/a//b", "the prefix must consist of names"),
        (".url=s3://b/../b", "the prefix must consist of names"),
        (".url=s3://user:hunter2@b", "barnabas.tier.url=[hidden]: the URL must not contain a user"),
        (".url=s3://user:hun/hunter2@b", "must not contain a user"),
        (".url=user:hunter2@b", "expected s3://"),
        (".url=az://c?sig=hunter2", "must not contain a user, a password or a query"),
        (".url=s3://b .endpoint=https://user:hunter2@host", "must not contain a user"),
        (".url=s3://b .endpoint=host:9000", "expected https://HOST:PORT"),
        (".url=s3://b .s3.secret.access.key=hunter2", "s3.access.key.id must be set too"),
        (".url=s3://b .azure.account.key=hunter2", "barnabas.tier.url that starts with az://"),
        (".url=az://c .azure.account.key=hunter2 .azure.sas.token=x", "remove one of them"),
        (".region=eu-west-1", "it needs a barnabas.tier.url that starts with s3://"),
        (".url=s3://b rsm.config.encryption.enabled=true", "server-side encryption"),
    ] {
        let error = load(configs).unwrap_err();
        assert!(error.contains(expected) && !error.contains("hunter2"), "{configs}: {error}");
    }
}

#[test]
fn unusable_configs_fail_before_the_first_request() {
    let empty = tempfile::NamedTempFile::new().unwrap();
    let empty_ca = format!(".url=s3://b .ca.file={}", empty.path().display());
    let none = ("", "");
    for (configs, variable, expected) in [
        (".url=s3://b .ca.file=/missing.pem", none, "cannot read the CA file /missing.pem"),
        (".url=s3://b", ("AWS_CA_BUNDLE", "/missing.pem"), "cannot read the CA file"),
        (&empty_ca, none, "contains no certificate in PEM format"),
        (".url=s3://b .endpoint=http://host:99999", none, "is not a valid URL"),
        (".url=s3://b", ("AWS_REGION", "eu west"), "is not a valid URL"),
        (".url=s3://b", ("AWS_ENDPOINT_URL", "http://u:hunter2@host"), "must not contain a user"),
        (".url=s3://b", ("AWS_ACCESS_KEY_ID", "a\nhunter2"), "contains a line break"),
        (".url=s3://b .endpoint=http://10.0.0.1 .path.style=false", none, "path.style=true"),
        (".url=az://c", none, "set barnabas.tier.azure.account.name"),
        (".url=gs://b .gcs.credentials.json=\"hunter2\"", none, "the credentials or the CA file"),
        (".url=gs://b .gcs.credentials.file=/missing.json", none, "/missing.json"),
    ] {
        let error = open(configs, &[variable]).unwrap_err().to_string();
        assert!(error.contains(expected) && !error.contains("hunter2"), "{configs}: {error}");
    }
}

#[test]
fn the_configs_of_aivens_plugin_are_translated() {
    let aiven = |class: &str, configs: &str| {
        let configs =
            format!("backend.class=io.aiven.kafka.tieredstorage.storage.{class} {configs}");
        let keys: Vec<_> =
            configs.split(' ').map(|it| format!("rsm.config.storage.{it}")).collect();
        format!("remote.log.storage.system.enable=true rsm.config.key.prefix=p/ {}", keys.join(" "))
    };
    let s3 = aiven(
        "s3.S3Storage",
        "s3.bucket.name=b s3.region=r s3.endpoint.url=http://h s3.path.style.access.enabled=false \
         aws.access.key.id=id aws.secret.access.key=secret aws.session.token=token",
    );
    let ours = ".url=s3://b/p .region=r .endpoint=http://h .path.style=false .s3.access.key.id=id \
                .s3.secret.access.key=secret .s3.session.token=token";
    let azure = |configs: &str| {
        aiven("azure.AzureBlobStorage", &format!("azure.container.name=c {configs}"))
    };
    for (theirs, ours) in [
        (s3.clone(), ours),
        (format!("{s3} .region=other"), &ours.replace("region=r", "region=other")),
        (format!("{s3} remote.log.storage.system.enable=false"), ""),
        (aiven("filesystem.FileSystemStorage", "root=/mnt/x/"), ".url=file:///mnt/x/p"),
        (
            aiven("gcs.GcsStorage", "gcs.bucket.name=b gcs.credentials.path=/key.json"),
            ".url=gs://b/p .gcs.credentials.file=/key.json",
        ),
        (
            azure("azure.account.name=a azure.account.key=k=="),
            ".url=az://c/p .azure.account.name=a .azure.account.key=k==",
        ),
        (
            azure("azure.connection.string=AccountName=a;AccountKey=k==;EndpointSuffix=x.net"),
            ".url=az://c/p .azure.account.name=a .azure.account.key=k== .endpoint=https://a.blob.x.net",
        ),
        (
            azure("azure.connection.string=BlobEndpoint=https://a.x/;SharedAccessSignature=sig=1"),
            ".url=az://c/p .azure.account.name=a .azure.sas.token=sig=1 .endpoint=https://a.x",
        ),
    ] {
        assert_eq!(load(&theirs).unwrap(), load(ours).unwrap(), "{theirs}");
    }
}
