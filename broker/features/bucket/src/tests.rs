//! Tests of the behaviour that all backends share, and of the directory backend.

mod configs;
mod credentials;
mod http;
mod tls;

use std::fs;
use std::path::Path;
use std::time::{Duration, SystemTime};

use broker_config::{BrokerConfig, BucketConfig, Sources};
use bytes::Bytes;

use crate::testing::{Fault, FaultyBackend};
use crate::{Bucket, BucketError, ErrorKind, RequestStats};

/// Loads `key=value` configs that are separated by whitespace. A key that starts with `.` is below `barnabas.tier`.
fn load(configs: &str) -> Result<Option<BucketConfig>, String> {
    let expand = |config: &str| match config.starts_with('.') {
        true => format!("barnabas.tier{config}"),
        false => config.to_owned(),
    };
    let sources = Sources {
        overrides: configs.split_whitespace().map(expand).collect(),
        ..Sources::default()
    };
    let loaded = BrokerConfig::load(&sources).map_err(|error| error.to_string())?;
    Ok(loaded.config.tier.map(|tier| tier.bucket))
}

fn open(configs: &str, variables: &[(&str, &str)]) -> Result<Bucket, BucketError> {
    let variables = variables.iter().map(|(name, value)| ((*name).into(), (*value).into()));
    Bucket::open_in(&load(configs).unwrap().unwrap(), &variables.collect())
}

fn directory(root: &Path) -> Bucket {
    open(&format!(".url=file://{}", root.display()), &[]).unwrap()
}

async fn keys(bucket: &Bucket, prefix: &str) -> Vec<String> {
    bucket.list(prefix).await.unwrap().into_iter().map(|object| object.key).collect()
}

#[tokio::test]
async fn backends_store_list_and_delete_objects() {
    let root = tempfile::tempdir().unwrap();
    for bucket in [directory(root.path()), FaultyBackend::new().bucket()] {
        let all = ["a/1/x", "a/10/y", "a/2", "b"];
        for key in all.into_iter().rev() {
            bucket.put(key, Bytes::from_static(b"0123456789")).await.unwrap();
        }
        assert_eq!(bucket.stats().put, RequestStats { requests: 4, errors: 0, bytes: 40 });
        assert_eq!(keys(&bucket, "").await, all);
        assert_eq!(keys(&bucket, "a/1").await, ["a/1/x"]);
        assert_eq!(keys(&bucket, "c/").await, [""; 0]);
        assert_eq!(bucket.list("a/").await.unwrap()[2].size, 10);
        assert_eq!(bucket.get("b").await.unwrap(), "0123456789");
        assert_eq!(bucket.get_range("b", 2..5).await.unwrap(), "234");
        for range in [5..11, 10..11, 1 << 40..u64::MAX] {
            assert_eq!(bucket.get_range("b", range).await.unwrap_err().kind(), ErrorKind::TooShort);
        }
        let missing = bucket.get("a/3").await.unwrap_err();
        assert!(missing.is_not_found());
        let expected = format!("cannot read {}/a/3: the object does not exist", bucket.url());
        assert_eq!(missing.to_string(), expected);
        bucket.delete(&["a/1/x", "c/d", "a/2"].map(String::from)).await.unwrap();
        bucket.probe().await.unwrap();
        assert_eq!(keys(&bucket, "").await, ["a/10/y", "b"]);
    }
    assert!(!root.path().join("a/1").exists(), "an empty directory is left");
}

#[tokio::test]
async fn a_missing_root_is_neither_created_nor_reported_as_empty() {
    let parent = tempfile::tempdir().unwrap();
    let root = parent.path().join("unmounted");
    let bucket = directory(&root);
    for error in [
        bucket.put("a/b", Bytes::new()).await.unwrap_err(),
        bucket.get("a/b").await.unwrap_err(),
        bucket.list("a/").await.unwrap_err(),
        bucket.delete(&["a/b".to_owned()]).await.unwrap_err(),
    ] {
        assert_eq!(error.kind(), ErrorKind::NoBucket, "{error}");
        assert!(error.to_string().ends_with("mount its volume or create it"), "{error}");
    }
    assert!(!root.exists());
}

#[tokio::test]
async fn keys_cannot_leave_the_root() {
    let parent = tempfile::tempdir().unwrap();
    let root = parent.path().join("root");
    fs::create_dir(&root).unwrap();
    for key in ["../outside".to_owned(), format!("{}/outside", parent.path().display())] {
        directory(&root).put(&key, Bytes::new()).await.unwrap_err();
    }
    assert!(!parent.path().join("outside").exists());
}

#[tokio::test]
async fn writes_succeed_while_deletions_remove_their_empty_directories() {
    let root = tempfile::tempdir().unwrap();
    let bucket = directory(root.path());
    let churn = async |key: &str| {
        for _ in 0..30 {
            bucket.put(key, Bytes::from_static(b"x")).await.unwrap();
            assert!(keys(&bucket, "").await.contains(&key.to_owned()));
            bucket.delete(&[key.to_owned()]).await.unwrap();
        }
    };
    tokio::join!(churn("a/b/1"), churn("a/b/2"));
}

#[tokio::test]
async fn old_incomplete_files_are_hidden_and_deleted() {
    let root = tempfile::tempdir().unwrap();
    let bucket = directory(root.path());
    bucket.put("a", Bytes::new()).await.unwrap();
    let [old, new] = ["old", "new"].map(|name| root.path().join(".incomplete").join(name));
    fs::File::create(&old).unwrap().set_modified(SystemTime::UNIX_EPOCH).unwrap();
    fs::File::create(&new).unwrap();
    assert_eq!(keys(&bucket, "").await, ["a"]);
    bucket.delete(&["a".to_owned()]).await.unwrap();
    assert_eq!((old.exists(), new.exists()), (false, true));
}

#[tokio::test(start_paused = true)]
async fn each_fault_has_its_effect() {
    let minute = Duration::from_secs(60);
    for (fault, size, error, stored_at_once, stored_later) in [
        (Fault::Slow(minute), 1, Some(ErrorKind::Timeout), false, false),
        (Fault::Slow(minute), 32 << 20, None, true, true),
        (Fault::Hang, 32 << 20, Some(ErrorKind::Timeout), false, false),
        (Fault::Fail, 1, Some(ErrorKind::Unavailable), false, false),
        (Fault::LoseResponse, 1, Some(ErrorKind::Unavailable), true, true),
        (Fault::ApplyLate(minute), 1, Some(ErrorKind::Unavailable), false, true),
    ] {
        let store = FaultyBackend::new();
        let bucket = store.client(move |_| fault);
        let result = bucket.put("a", vec![0; size].into()).await;
        assert_eq!(result.err().map(|error| error.kind()), error, "{fault:?}");
        assert_eq!(bucket.stats().put.errors, u64::from(error.is_some()));
        assert_eq!(store.object("a").is_some(), stored_at_once, "{fault:?}");
        tokio::time::sleep(2 * minute).await;
        assert_eq!(store.object("a").is_some(), stored_later, "{fault:?}");
    }
}

#[tokio::test]
async fn the_probe_detects_a_store_that_loses_writes() {
    let store = FaultyBackend::new();
    let objects = store.clone();
    let bucket = store.client(move |request| {
        if request.operation == crate::testing::Operation::List {
            objects.keys().iter().for_each(|key| objects.remove(key));
        }
        Fault::None
    });
    let error = bucket.probe().await.unwrap_err().to_string();
    assert!(error.contains("is missing from the listing"), "{error}");
}
