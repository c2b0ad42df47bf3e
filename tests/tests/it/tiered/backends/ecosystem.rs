//! Tiered storage against MinIO, which checks signatures and permissions and uses TLS, and against Azurite.

use std::fs;

use broker_bucket::{Bucket, BucketError, ErrorKind};
use broker_config::{BrokerConfig, Sources};
use tests::bucket::{REGION, block_on};
use tests::ports::free_port;
use tests::process::Process;

use super::*;

const ACCESS_KEY_ID: &str = "barnabas.tier.s3.access.key.id";
const SECRET_ACCESS_KEY: &str = "barnabas.tier.s3.secret.access.key";

/// Opens `bucket` with some configs replaced.
fn open(bucket: &TestBucket, changes: &[(&str, &str)]) -> Result<Bucket, BucketError> {
    let configs = properties(bucket, changes);
    let overrides = configs.iter().map(|(key, value)| format!("{key}={value}")).collect();
    let loaded = BrokerConfig::load(&Sources { overrides, ..Sources::default() }).unwrap();
    Bucket::open(&loaded.config.tier.unwrap().bucket)
}

/// Asserts that the probe fails with this cause, and that its message contains `expected` and no secret.
fn assert_probe_fails(
    bucket: &TestBucket,
    changes: &[(&str, &str)],
    (kind, expected): (ErrorKind, &str),
) {
    let error = open(bucket, changes).and_then(|bucket| block_on(bucket.probe())).unwrap_err();
    let text = error.to_string();
    assert_eq!(error.kind(), kind, "{text}");
    assert!(text.contains(expected) && !text.contains(SECRET), "{text}");
    let is_secret = |key: &str| key.ends_with(".key") || key.ends_with(".token");
    for (_, secret) in changes.iter().filter(|(key, value)| is_secret(key) && !value.is_empty()) {
        assert!(!text.contains(secret), "{text}");
    }
}

/// Checks the requests whose responses differ most between providers.
fn assert_edge_cases(bucket: &TestBucket) {
    let store = open(bucket, &[]).unwrap();
    block_on(async {
        store.probe().await.unwrap();
        let data: Vec<u8> = (0..1_000_000_u32).map(|at| (at % 251) as u8).collect();
        store.put("probe/large", data.clone().into()).await.unwrap();
        assert!(store.get("probe/large").await.unwrap() == data);
        for range in [999_999..1_000_001, 1_000_000..1_000_001] {
            let error = store.get_range("probe/large", range).await.unwrap_err();
            assert_eq!(error.kind(), ErrorKind::TooShort, "{error}");
        }
        store.delete(&["probe/missing", "probe/large"].map(String::from)).await.unwrap();
        assert_eq!(store.list("probe").await.unwrap(), []);
    });
}

#[test]
#[ignore = "run ./test ecosystem"]
fn minio_stores_the_history_of_topics() {
    let bucket = TestBucket::minio();
    assert_edge_cases(&bucket);
    run_scenario(&bucket);
}

#[test]
#[ignore = "run ./test ecosystem"]
fn azurite_stores_the_history_of_topics() {
    let bucket = TestBucket::azurite();
    assert_edge_cases(&bucket);
    let missing = [("barnabas.tier.url", "az://missing")];
    assert_probe_fails(&bucket, &missing, (ErrorKind::NoBucket, "ContainerNotFound"));
    let token = output_of(&mut bucket.script(&["sas"]), "").ok();
    let with_sas =
        |token| [("barnabas.tier.azure.account.key", ""), ("barnabas.tier.azure.sas.token", token)];
    block_on(open(&bucket, &with_sas(token.trim())).unwrap().probe()).unwrap();
    let forged = token.trim().replace("sp=rwdl", "sp=rwd");
    assert_probe_fails(&bucket, &with_sas(&forged), (ErrorKind::Permission, "azure.sas.token"));
    run_scenario(&bucket);
}

#[test]
#[ignore = "run ./test ecosystem"]
fn the_probe_explains_each_mistake() {
    let bucket = TestBucket::minio();
    let endpoint = bucket.property("barnabas.tier.endpoint");
    let plaintext = endpoint.replace("https", "http");
    let closed = format!("https://127.0.0.1:{}", free_port());
    let region = format!("set barnabas.tier.region={REGION} instead of eu-west-3");
    for (key, value, kind, expected) in [
        (SECRET_ACCESS_KEY, "wrong-secret", ErrorKind::Credentials, "SignatureDoesNotMatch"),
        (ACCESS_KEY_ID, "wrong-id", ErrorKind::Credentials, "InvalidAccessKeyId"),
        ("barnabas.tier.region", "eu-west-3", ErrorKind::Region, &*region),
        ("barnabas.tier.url", "s3://missing", ErrorKind::NoBucket, "the bucket does not exist"),
        ("barnabas.tier.path.style", "false", ErrorKind::Config, "barnabas.tier.path.style=true"),
        ("barnabas.tier.ca.file", "", ErrorKind::Certificate, "barnabas.tier.ca.file must contain"),
        ("barnabas.tier.endpoint", &plaintext, ErrorKind::Config, "barnabas.tier.endpoint"),
        ("barnabas.tier.endpoint", &closed, ErrorKind::Unavailable, "Connection refused"),
    ] {
        assert_probe_fails(&bucket, &[(key, value)], (kind, expected));
    }
    // The kind of this error depends on whether the resolver knows the subdomains of localhost.
    let by_name = endpoint.replace("127.0.0.1", "localhost");
    let changes = [("barnabas.tier.endpoint", &*by_name), ("barnabas.tier.path.style", "false")];
    let error = block_on(open(&bucket, &changes).unwrap().probe()).unwrap_err().to_string();
    assert!(error.contains("try barnabas.tier.path.style=true"), "{error}");

    let actions = ["s3:PutObject", "s3:GetObject", "s3:ListBucket", "s3:DeleteObject"];
    for (missing, step) in actions.into_iter().zip(["write", "read", "list", "delete"]) {
        let allowed: Vec<&str> = actions.into_iter().filter(|action| *action != missing).collect();
        let [id, secret, token] = bucket.temporary_credentials(&allowed);
        let changes = [
            (ACCESS_KEY_ID, &*id),
            (SECRET_ACCESS_KEY, &secret),
            ("barnabas.tier.s3.session.token", &token),
        ];
        assert_probe_fails(
            &bucket,
            &changes,
            (ErrorKind::Permission, &format!("cannot {step} s3://")),
        );
    }
}

/// The first credentials cannot write, so the upload succeeds only with those of the rotated web identity token.
#[test]
#[ignore = "run ./test ecosystem"]
fn a_broker_refreshes_the_credentials_of_its_web_identity() {
    let bucket = TestBucket::minio();
    let port = free_port().to_string();
    let token_service = Process::start("sts", &mut bucket.script(&["sts", &port]));
    let _ = token_service.wait_for_line("the token service is ready");
    let directory = tempfile::tempdir().unwrap();
    let token_file = directory.path().join("token");
    let new_file = directory.path().join("new");
    fs::write(&token_file, "s3:ListBucket").unwrap();
    let node = tiered_node(&bucket).with(ACCESS_KEY_ID, "").with(SECRET_ACCESS_KEY, "").run_by(&[
        "env",
        "--unset=AWS_ACCESS_KEY_ID",
        "--unset=AWS_SECRET_ACCESS_KEY",
        "AWS_ROLE_ARN=arn:aws:iam::1:role/broker",
        &format!("AWS_WEB_IDENTITY_TOKEN_FILE={}", token_file.display()),
        &format!("AWS_ENDPOINT_URL_STS=https://127.0.0.1:{port}"),
    ]);
    let mut broker = node.start();
    let client = &mut Client::connect(&node.bootstrap());
    create_tiered_topic(client, KEPT.0, 1, &[]);
    produce(client, KEPT, 0..100);
    let _ = broker.process().wait_for_line("access is denied");

    fs::write(&new_file, "s3:*").unwrap();
    fs::rename(new_file, token_file).unwrap();
    wait_until_only_remote(client, KEPT, 100);
    assert_records(client, KEPT, 0..100);
}
