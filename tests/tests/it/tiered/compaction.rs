//! Compacted topics in the bucket. The unit tests of `broker-tier` compare random histories with a model.

use std::collections::BTreeMap;
use std::fs;
use std::time::UNIX_EPOCH;

use protocol_codec::messages::produce;
use protocol_codec::records::BatchBuilder;
use protocol_codec::wire::Records;
use tests::bucket::TestBucket;
use tests::client::Client;
use tests::cluster::wait_until;
use tests::configs;
use tests::tool::kcat;
use tests::topics::create_topic_on;

use super::{EARLIEST, LATEST, Partition, connect_to_leader, list_offset, tiered_cluster};

const TOPIC: &str = "compacted";
const PARTITION: Partition<'_> = (TOPIC, 0);
const KEYS: usize = 100;
const VALUE_BYTES: usize = 1_000;

/// The latest value of each key that is not deleted.
type State = BTreeMap<String, String>;

/// Appends one batch that sets `keys` to a value that depends on `round`, or deletes them without one.
fn write(
    client: &mut Client,
    model: &mut State,
    keys: impl Iterator<Item = usize>,
    round: Option<usize>,
) {
    let now_ms = i64::try_from(UNIX_EPOCH.elapsed().unwrap().as_millis()).unwrap();
    let mut batch = BatchBuilder::new();
    for key in keys.map(|key| format!("key-{key}")) {
        let value = round.map(|round| format!("{round:0VALUE_BYTES$}"));
        let bytes = value.as_deref().map(str::as_bytes);
        batch.append(now_ms, Some(key.as_bytes()), bytes, &[]).unwrap();
        match value {
            Some(value) => model.insert(key, value),
            None => model.remove(&key),
        };
    }
    let records = Some(Records::Memory(batch.build().unwrap()));
    let partition_data = vec![produce::PartitionProduceData { index: 0, records }];
    let topic_data = vec![produce::TopicProduceData {
        name: TOPIC.into(),
        partition_data,
        ..Default::default()
    }];
    let request =
        produce::Request { transactional_id: None, acks: -1, timeout_ms: 30_000, topic_data };
    let result = client.call(9, &request).responses.remove(0).partition_responses.remove(0);
    assert_eq!(result.error_code, 0, "{result:?}");
}

/// Consumes the whole topic with kcat, asserts that the result is `model`, and returns the keys of all records.
///
/// With `delete.retention.ms=0`, compaction can remove a value and its tombstone between two fetches, so that the
/// consumer gets only the value. The next pass cannot get that value again, unless the key has really reappeared.
fn assert_state(bootstrap: &str, model: &State) -> Vec<String> {
    let arguments = format!("-C -t {TOPIC} -e -o beginning -X fetch.wait.max.ms=10 -f %k|%s\\n");
    let mut undeleted = State::new();
    wait_until("a pass has no deleted key", || {
        let output = kcat(bootstrap, &arguments, "");
        let mut state = State::new();
        let records = output.lines().map(|line| line.split_once('|').unwrap());
        for (key, value) in records.clone() {
            match value {
                "" => state.remove(key),
                _ => state.insert(key.to_owned(), value.to_owned()),
            };
        }
        for (key, value) in model {
            assert!(state.remove(key).as_ref() == Some(value), "{key} is missing or outdated");
        }
        for key in state.keys() {
            assert!(!undeleted.contains_key(key), "the deleted {key} has reappeared");
        }
        undeleted = state;
        undeleted.is_empty().then(|| records.map(|(key, _)| key.to_owned()).collect())
    })
}

fn stored_bytes(bucket: &TestBucket) -> usize {
    let size = |key: &String| fs::metadata(bucket.path().join(key)).map_or(0, |file| file.len());
    usize::try_from(bucket.keys("topics/").iter().map(size).sum::<u64>()).unwrap()
}

#[test]
#[ignore = "needs kcat; run ./test full"]
fn the_bucket_shrinks_and_deleted_keys_stay_deleted_across_leader_changes() {
    let bucket = TestBucket::directory();
    let intervals = [("log.cleaner.backoff.ms", "50"), ("barnabas.tier.max.lag.ms", "100")];
    let mut cluster = tiered_cluster(&bucket, &intervals);
    let mut client = Client::connect(&cluster.bootstrap_of(1));
    create_topic_on(&mut client, TOPIC, &[1, 2, 3]);
    let topic = [
        ("cleanup.policy", "compact"),
        ("delete.retention.ms", "0"),
        ("min.cleanable.dirty.ratio", "1"),
    ];
    configs::set(&mut client, (configs::TOPIC, TOPIC), &topic);
    let mut client = connect_to_leader(&cluster, PARTITION);
    let mut model = State::new();
    // The first commit covers the records from before tiering was enabled.
    for round in 0..10 {
        write(&mut client, &mut model, 0..KEYS, Some(round));
        if round == 4 {
            configs::set(
                &mut client,
                (configs::TOPIC, TOPIC),
                &[("remote.storage.enable", "true")],
            );
        }
    }
    wait_until("the bucket has all versions of each key", || {
        (stored_bytes(&bucket) > 10 * KEYS * VALUE_BYTES).then_some(())
    });

    configs::set(&mut client, (configs::TOPIC, TOPIC), &[("min.cleanable.dirty.ratio", "0")]);
    for round in 0..2 {
        write(&mut client, &mut model, (round..KEYS).step_by(4), None);
        write(&mut client, &mut model, (2..KEYS).step_by(8), Some(10 + round));
        let leader = cluster.leader(TOPIC, 0, -1);
        cluster.stop(leader);
        client = connect_to_leader(&cluster, PARTITION);
        assert_state(&cluster.bootstrap_of(cluster.leader(TOPIC, 0, leader)), &model);
        cluster.launch(leader);
        cluster.wait_until_serving(leader);
        cluster.wait_until_healthy();
    }

    // Tombstones are removed by a later run, which needs a new record.
    wait_until("the topic has one record per key and no tombstone", || {
        write(&mut client, &mut model, KEYS..=KEYS, Some(0));
        let mut keys = assert_state(&cluster.bootstrap(), &model);
        keys.retain(|key| *key != format!("key-{KEYS}"));
        (keys.len() == model.len() - 1).then_some(())
    });
    wait_until("the bucket has only the latest values", || {
        (stored_bytes(&bucket) < KEYS * VALUE_BYTES).then_some(())
    });
    assert_state(&cluster.bootstrap(), &model);
    assert_eq!(list_offset(&mut client, PARTITION, EARLIEST), Ok(0));
    assert!(list_offset(&mut client, PARTITION, LATEST).is_ok_and(|end| end > 1_000));
}
