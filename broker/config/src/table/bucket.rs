//! The keys that locate the object store of tiered storage and authenticate to it. All of them are implemented.

use super::row::{ConfigKey, boolean, long, password, string};

#[rustfmt::skip]
pub(super) const KEYS: &[ConfigKey] = &[
    password("barnabas.tier.azure.account.key").implemented(
        "The access key of the Azure storage account. Without it and a SAS token, the broker uses the \
         AZURE_* environment variables, a workload identity or a managed identity."),
    string("barnabas.tier.azure.account.name").implemented(
        "The Azure storage account. The default is the environment variable AZURE_STORAGE_ACCOUNT_NAME."),
    password("barnabas.tier.azure.sas.token").implemented(
        "A shared access signature for the Azure container, with the permissions read, write, delete and list."),
    string("barnabas.tier.ca.file").implemented(
        "A PEM file with certificate authorities for the object store, in addition to those of the system. \
         For S3, the default is the environment variable AWS_CA_BUNDLE."),
    string("barnabas.tier.endpoint").implemented(
        "The URL of the object store's server, such as https://minio:9000, if it is not the provider's own. \
         For S3, the default is the environment variable AWS_ENDPOINT_URL_S3 or AWS_ENDPOINT_URL."),
    string("barnabas.tier.gcs.credentials.file").implemented(
        "A Google Cloud service account key file. Without it and barnabas.tier.gcs.credentials.json, the broker \
         uses GOOGLE_APPLICATION_CREDENTIALS or the service account of the instance."),
    password("barnabas.tier.gcs.credentials.json").implemented(
        "The contents of a Google Cloud service account key file."),
    boolean("barnabas.tier.path.style").implemented(
        "Whether S3 requests name the bucket in the path instead of the hostname. The default is true with a \
         custom endpoint or a bucket name that contains a dot, and false otherwise."),
    string("barnabas.tier.region").implemented(
        "The region of the S3 bucket. The default is the environment variable AWS_REGION or AWS_DEFAULT_REGION, \
         and otherwise us-east-1."),
    password("barnabas.tier.s3.access.key.id").implemented(
        "The S3 access key ID. Without it, the broker uses AWS_ACCESS_KEY_ID, a web identity (IRSA), the \
         container's credentials or the role of the instance, and refreshes temporary credentials."),
    password("barnabas.tier.s3.secret.access.key").implemented(
        "The secret that belongs to barnabas.tier.s3.access.key.id."),
    password("barnabas.tier.s3.session.token").implemented(
        "The session token, if barnabas.tier.s3.access.key.id is a temporary key. It is not refreshed."),
    long("barnabas.tier.timeout.ms").default("30000").range(1, 3_600_000).implemented(
        "The time after which a request to the object store fails if no data arrives. An upload has one \
         more second for every 256 KiB. Failed requests are retried."),
    string("barnabas.tier.url").implemented(
        "Enables tiered storage in this object store: s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, \
         az://CONTAINER/PREFIX or file:///DIRECTORY. The prefix is optional, and the bucket or directory must \
         exist. Set the same URL on all brokers, and use it for only one cluster."),
];
