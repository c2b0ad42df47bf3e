//! Tests of the config file. The end-to-end tests cover the connections and the cluster ID check.

use std::fs;

use broker_config::BrokerConfig;
use storage::fs::RealFs;

use super::*;

fn sources(dir: &Path) -> Sources {
    let overrides = vec![format!("barnabas.mirror.config.dir={}", dir.display())];
    let loaded = BrokerConfig::load(&broker_config::Sources { overrides, ..Default::default() });
    Sources::new(Arc::new(RealFs), loaded.unwrap().config.mirror_config_dir.clone())
}

#[tokio::test(start_paused = true)]
async fn only_a_changed_file_resets_the_state() {
    let dir = tempfile::tempdir().unwrap();
    let source = sources(dir.path()).open("old", None);
    let error = source.cluster().await.unwrap_err().to_string();
    assert!(error.contains("old.properties: cannot read the file"), "{error}");

    for (text, expected, failures) in [
        ("", "bootstrap.servers is missing", 1),
        ("", "bootstrap.servers is missing", 2),
        ("security.protocol=SASL_PLAINTEXT", "set sasl.mechanism", 1),
    ] {
        fs::write(dir.path().join("old.properties"), text).unwrap();
        tokio::time::advance(RELOAD_INTERVAL).await;
        let error = source.cluster().await.unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
        assert_eq!(source.0.state.lock().await.backoff, RELOAD_INTERVAL * failures);
    }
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
