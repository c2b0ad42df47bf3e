//! An import that is not possible explains why and changes nothing.

use std::fs;
use std::path::Path;

use protocol_codec::metadata_records::{
    ConfigRecord, FeatureLevelRecord, MetadataRecord, RegisterBrokerRecord, ZkMigrationStateRecord,
};
use protocol_codec::records::{BatchBuilder, BatchHeader};
use tests::kafka::StoppedKafka;
use tests::moving::moving;

use super::{contents, import, populated, server_properties};

/// Modifies a copy, and asserts that the import fails with all `expected` texts and changes nothing.
fn assert_rejected_after(modify: impl FnOnce(&Path), expected: &[&str]) {
    let kafka = populated().kafka.copy();
    let properties = server_properties(kafka.directory());
    modify(kafka.directory());
    assert_rejected(&kafka, &properties, expected);
}

fn assert_rejected(kafka: &StoppedKafka, properties: &Path, expected: &[&str]) {
    let before = contents(kafka);
    let output = import(properties, &[]).failed();
    for part in expected {
        assert!(output.contains(part), "{part:?} is not in: {output}");
    }
    assert!(contents(kafka) == before, "nothing is changed");
}

fn replace(file: &Path, from: &str, to: &str) {
    let text = fs::read_to_string(file).expect("a text file");
    assert!(text.contains(from), "{from} is not in {}", file.display());
    fs::write(file, text.replace(from, to)).expect("the copy is writable");
}

#[test]
#[ignore = "needs Java; run ./test full"]
fn rejects_an_unclean_shutdown() {
    assert_rejected_after(
        |kafka| {
            fs::remove_file(kafka.join("data2/.kafka_cleanshutdown")).expect("the marker exists")
        },
        &["data2/.kafka_cleanshutdown is missing", "start Kafka and stop it"],
    );
}

#[test]
#[ignore = "needs Java; run ./test full"]
fn rejects_foreign_and_zookeeper_directories() {
    assert_rejected_after(
        |kafka| replace(&kafka.join("data/meta.properties"), "version=1", "version=0"),
        &["data/meta.properties", "ZooKeeper", "KRaft"],
    );
    assert_rejected_after(
        |kafka| {
            let file = kafka.join("server.properties");
            replace(&file, "node.id=1", "node.id=2");
            replace(&file, "controller.quorum.voters=1@", "controller.quorum.voters=2@");
        },
        &["belongs to node 1, expected node.id 2"],
    );
    assert_rejected_after(
        |kafka| replace(&kafka.join("data2/meta.properties"), "5L6g3nShT", "XXXXXXXXX"),
        &["data2/meta.properties belongs to cluster XXXXXXXXX"],
    );
    assert_rejected_after(
        |kafka| {
            fs::rename(kafka.join("data/__cluster_metadata-0"), kafka.join("away"))
                .expect("a folder")
        },
        &["__cluster_metadata-0 is missing", "migrated to KRaft"],
    );
}

#[test]
#[ignore = "needs Java; run ./test full"]
fn rejects_missing_data() {
    assert_rejected_after(
        |kafka| {
            let both = format!("{0}/data,{0}/data2", kafka.display());
            let one = format!("{}/data", kafka.display());
            replace(&kafka.join("server.properties"), &both, &one);
        },
        &["directory.id", "not among those given"],
    );
    assert_rejected_after(
        |kafka| fs::remove_dir_all(folder(kafka, "large-0")).expect("a folder"),
        &["large-0 has no folder in any log directory"],
    );
    assert_rejected_after(
        |kafka| {
            let copy =
                folder(kafka, "money-1").with_file_name(format!("money-1.{:032x}-future", 7));
            fs::create_dir(copy).expect("the copy is writable");
        },
        &["-future is being moved to another log directory"],
    );
    assert_rejected_after(
        |kafka| {
            let log = kafka.join("data/__cluster_metadata-0/00000000000000000000.log");
            let bytes = fs::read(&log).expect("the metadata log");
            fs::write(&log, &bytes[..bytes.len() - 1]).expect("the copy is writable");
        },
        &["00000000000000000000.log is corrupt at position"],
    );
}

/// Returns a partition's folder in whichever log directory Kafka chose.
fn folder(kafka: &Path, name: &str) -> std::path::PathBuf {
    let candidates = ["data", "data2"].map(|dir| kafka.join(dir).join(name));
    candidates.into_iter().find(|path| path.is_dir()).expect("the partition has a folder")
}

/// All problems in the metadata are reported together.
#[test]
#[ignore = "needs Java; run ./test full"]
fn lists_all_unsupported_metadata() {
    let records = [
        (
            MetadataRecord::RegisterBroker(RegisterBrokerRecord {
                broker_id: 2,
                broker_epoch: 99,
                ..Default::default()
            }),
            0,
        ),
        (
            MetadataRecord::FeatureLevel(FeatureLevelRecord {
                name: "metadata.version".into(),
                feature_level: 34,
            }),
            0,
        ),
        (MetadataRecord::ZkMigrationState(ZkMigrationStateRecord { zk_migration_state: 2 }), 0),
        (
            MetadataRecord::Config(ConfigRecord {
                resource_type: 2,
                resource_name: "large".into(),
                name: "remote.storage.enable".into(),
                value: Some("true".into()),
            }),
            0,
        ),
    ];
    assert_rejected_after(
        |kafka| append(kafka, &records),
        &[
            "broker 2 is registered in addition to node 1",
            "metadata.version 34 is newer than 33",
            "the migration from ZooKeeper is not complete",
            "topic large is tiered",
        ],
    );
}

/// Appends a batch to Kafka's metadata log.
fn append(kafka: &Path, records: &[(MetadataRecord, i16)]) {
    let log = kafka.join("data/__cluster_metadata-0/00000000000000000000.log");
    let mut bytes = fs::read(&log).expect("the metadata log");
    let mut position = 0;
    let mut end = 0;
    while position < bytes.len() {
        let header = BatchHeader::read(&bytes[position..]).expect("a batch");
        end = header.next_offset();
        position += header.size();
    }
    let mut builder = BatchBuilder::new();
    for (record, version) in records {
        let value = record.encode(*version).expect("the version has these fields");
        builder.append(0, None, Some(&value), &[]).expect("a small record");
    }
    let mut batch = builder.build().expect("a small batch").to_vec();
    batch[..8].copy_from_slice(&end.to_be_bytes());
    batch[12..16].copy_from_slice(&9_i32.to_be_bytes());
    bytes.extend(batch);
    fs::write(&log, bytes).expect("the copy is writable");
}

#[test]
#[ignore = "needs Java; run ./test full"]
fn rejects_a_second_import() {
    let kafka = populated().kafka.copy();
    let properties = server_properties(kafka.directory());
    let _ = import(&properties, &[]).ok();
    assert_rejected(&kafka, &properties, &["Barnabas uses this directory already"]);
}

mod ecosystem {
    use super::*;

    /// Starts Kafka again to leave a transaction open.
    #[test]
    #[ignore = "run ./test ecosystem"]
    fn rejects_open_transactions() {
        let kafka = populated().kafka.copy().start();
        let _ = moving("open", &kafka.bootstrap());
        let kafka = kafka.stop();
        let properties = server_properties(kafka.directory());
        assert_rejected(
            &kafka,
            &properties,
            &[
                "the transaction of transactional.id forgotten has not ended",
                "money-0 has an open transaction of producer",
            ],
        );
    }
}
