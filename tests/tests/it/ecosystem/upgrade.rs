//! A rolling upgrade from the previous release to this build, and a rollback, under `acks=all` load.
//!
//! `tests/previous-release` provides the older binary. Set `BARNABAS_OLD_BIN` to use an existing one.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::thread;
use std::time::Duration;

use tests::client::Client;
use tests::cluster::{Cluster, NODES, wait_until};
use tests::environment::{barnabas_binary, workspace};
use tests::history::clients::Clients;
use tests::numbered::NumberedProducer;
use tests::runbook::{check_on_every_replica, on_every_replica, read_all};
use tests::tool::output_of;
use tests::topics::create_topic;

const PARTITIONS: u8 = 3;

/// The number of records that each partition must acknowledge after each restart.
const PROGRESS: u64 = 20;

/// Limits the rate of the numbered records.
const SEND_INTERVAL: Duration = Duration::from_millis(2);

fn previous_release() -> PathBuf {
    let mut script = Command::new(workspace().join("tests/previous-release"));
    PathBuf::from(output_of(&mut script, "").ok().trim_end())
}

/// Restarts each node with `binary`, following docs/operate/upgrades.md.
fn roll(cluster: &mut Cluster, clients: &Clients, binary: &Path, label: &str) {
    for id in NODES {
        let _ = cluster.status(&format!("--can-stop {id} --wait")).ok();
        cluster.stop(id);
        clients.wait_for_progress(PROGRESS);
        cluster.set_binary(id, binary);
        cluster.launch(id);
        wait_until(&format!("node {id} is ready"), || cluster.is_ready(id).then_some(()));
        // Each build forwards commands to the other one, and applies its metadata records.
        for through in NODES {
            let mut client = Client::connect(&cluster.bootstrap_of(through));
            create_topic(&mut client, &format!("{label}-{id}-{through}"), 1, &[]);
        }
        clients.wait_for_progress(PROGRESS);
    }
    cluster.wait_until_healthy();
}

#[test]
#[ignore = "run ./test ecosystem"]
fn rolling_upgrade_and_rollback_fail_no_write() {
    let (old, new) = (previous_release(), barnabas_binary());
    assert!(
        std::fs::read(&old).unwrap() != std::fs::read(&new).unwrap(),
        "the builds are the same"
    );
    // Each build must also read the other one's snapshots.
    let mut cluster = Cluster::new(&[("metadata.log.max.record.bytes.between.snapshots", "2000")]);
    NODES.into_iter().for_each(|id| cluster.set_binary(id, &old));
    cluster.start_all();
    cluster.wait_until_healthy();
    let bootstrap = cluster.bootstrap();
    let mut admin = Client::connect(&cluster.bootstrap_of(1));
    for topic in ["source", "copy", "numbered"] {
        create_topic(&mut admin, topic, PARTITIONS.into(), &[]);
    }
    let clients = Clients::start(&bootstrap, ["source", "copy"], PARTITIONS.into());
    let mut numbered = NumberedProducer::new(&bootstrap, "numbered", PARTITIONS.into());
    let (running, stopped) = channel::<()>();
    let producer = thread::spawn(move || {
        // `produce_until` has a timeout, so each call sends only one record.
        while stopped.recv_timeout(SEND_INTERVAL) == Err(RecvTimeoutError::Timeout) {
            let mut has_sent = false;
            numbered.produce_until(|_| std::mem::replace(&mut has_sent, true));
        }
        numbered.finish();
        numbered
    });
    clients.wait_for_progress(PROGRESS);

    roll(&mut cluster, &clients, &new, "upgraded");
    roll(&mut cluster, &clients, &old, "rolled-back");

    drop(running);
    let numbered = producer.join().expect("every write is acknowledged");
    numbered.check(&bootstrap);
    let (records, anomalies) = clients.finish();
    assert!(anomalies.is_empty(), "{anomalies:?}");
    on_every_replica(&bootstrap, "numbered", |_| numbered.check(&bootstrap));
    for topic in ["source", "copy"] {
        check_on_every_replica(&bootstrap, topic, &read_all(&bootstrap, topic));
    }
    for id in NODES {
        let topics = cluster.metadata(id, None).unwrap().topics;
        let names = topics.iter().filter_map(|topic| topic.name.as_deref());
        let created =
            names.filter(|name| name.starts_with("upgraded") || name.starts_with("rolled"));
        assert_eq!(created.count(), 2 * NODES.len() * NODES.len());
    }
    println!("{} numbered records and {records} others", numbered.acked());
}
