//! Tests of the config file and the cluster ID check, with in-process nodes as sources.

use std::fs;

use broker_config::BrokerConfig;
use broker_server::run::testing::TestNode;
use storage::fs::RealFs;
use tokio::time::{sleep, timeout};

use super::*;

fn sources(dir: &Path) -> Sources {
    let overrides = vec![format!("barnabas.mirror.config.dir={}", dir.display())];
    let loaded = BrokerConfig::load(&broker_config::Sources { overrides, ..Default::default() });
    Sources::new(Arc::new(RealFs), loaded.unwrap().config.mirror_config_dir.clone())
}

async fn wait_for(source: &Source, is_expected: impl Fn(Result<Cluster, SourceError>) -> bool) {
    let poll = async {
        while !is_expected(source.cluster().await) {
            sleep(Duration::from_millis(50)).await;
        }
    };
    timeout(Duration::from_secs(120), poll).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_changed_file_is_applied_and_another_cluster_is_rejected() {
    let (dir, node) = (tempfile::tempdir().unwrap(), TestNode::start(&[]).await);
    let (sources, file) = (sources(dir.path()), dir.path().join("old.properties"));
    let source = sources.open("old", None);
    let error = source.cluster().await.unwrap_err().to_string();
    assert!(error.contains("old.properties: cannot read the file"), "{error}");

    fs::write(&file, format!("bootstrap.servers={}", node.address())).unwrap();
    wait_for(&source, |result| result.is_ok()).await;
    let first = source.cluster().await.unwrap();
    source.0.state.lock().await.result = None;
    assert!(source.cluster().await.unwrap().is_same(&first));

    fs::write(&file, format!("bootstrap.servers=127.0.0.1:1, {}", node.address())).unwrap();
    wait_for(&source, |result| result.is_ok_and(|cluster| !cluster.is_same(&first))).await;

    let other = sources.open_with("old", Some("other"), ClientConfig::default());
    let wrong = SourceError::WrongCluster { expected: "other".into(), actual: first.id().unwrap() };
    wait_for(&other, |result| result.is_err_and(|error| error == wrong)).await;
}

#[tokio::test]
async fn errors_name_the_fix_and_no_secret() {
    let dir = tempfile::tempdir().unwrap();
    let sources = sources(dir.path());
    for (lines, expected) in [
        ("", "set sasl.mechanism"),
        ("sasl.mechanism=PLAIN", "set sasl.username"),
        ("sasl.mechanism=PLAIN\nsasl.username=a", "bootstrap.servers is missing"),
        (
            "sasl.mechanism=PLAIN\nsasl.jaas.config=M required password=a hunter2;",
            "sasl.jaas.config: ",
        ),
        ("sasl.password=${hunter2:x}", "config.providers"),
    ] {
        let text = format!("security.protocol=SASL_PLAINTEXT\nsasl.password=hunter2\n{lines}");
        fs::write(dir.path().join("old.properties"), text).unwrap();
        let source = sources.open("old", None);
        let error = source.cluster().await.unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
        assert!(!format!("{error} {source:?}").contains("hunter2"), "{error}");
    }
    for name in ["", "../old", "/etc/old", "a/b"] {
        assert_eq!(sources.open(name, None).cluster().await.unwrap_err(), SourceError::InvalidName);
    }
}

#[test]
fn a_renewed_certificate_or_referenced_password_counts_as_a_change() {
    let dir = tempfile::tempdir().unwrap();
    let write = |name: &str, text: &str| fs::write(dir.path().join(name), text).unwrap();
    let read = || SourceFile::read(&RealFs, &dir.path().join("old.properties")).unwrap();
    let text = "config.providers=dir\nconfig.providers.dir.class=DirectoryConfigProvider\n\
                sasl.password=${dir:DIR:password}\nssl.keystore.location=DIR/key";
    write("old.properties", &text.replace("DIR", dir.path().to_str().unwrap()));
    write("password", "old");
    write("key", "old");
    for name in ["password", "key"] {
        let before = read();
        assert_eq!(read(), before);
        write(name, "renewed");
        assert_ne!(read(), before);
    }
}
