//! Write errors on a real kernel, which keeps the bytes in the page cache although the disk does not have them.
//!
//! A node is restarted without a remount and acknowledges more data, and then the power fails.

use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use protocol_codec::messages::create_topics;
use protocol_codec::records::BatchBuilder;
use storage::files::running_marker;
use storage::fs::{Fs, RealFs, WatchedFs};
use tests::barnabas::{Barnabas, Node};
use tests::client::Client;
use tests::disk::{DiskLimits, SlowDisk};
use tests::numbered::NumberedProducer;
use tests::schedule::now_ms;
use tests::topics::create_topic;
use tests::transactions::produce_request;

/// ext4 has the block size of a large disk, with which it allocates extents differently.
const FILE_SYSTEMS: [&[&str]; 2] = [&["mkfs.ext4", "-b", "4096"], &["mkfs.xfs"]];
/// Each value of a [`NumberedProducer`] starts with this.
const RECORD: &str = "record-";

struct Machine {
    node: Node,
    disk: SlowDisk,
}

impl Machine {
    fn new(mkfs: &[&str]) -> Self {
        // XFS needs at least 300 MiB.
        let disk = SlowDisk::formatted_by(320, mkfs);
        Self { node: Node::new().on(&disk.path()), disk }
    }

    fn segment(&self) -> PathBuf {
        self.node.data().join("orders-0/00000000000000000000.log")
    }

    /// Fails the writeback of the segment. The test receives the error, so that no later process does.
    fn fail_writeback(&mut self) {
        self.disk.fail_writes_of(RECORD);
        File::open(self.segment()).unwrap().sync_data().expect_err("the segment has dirty pages");
        self.disk.limit(DiskLimits::default());
    }

    fn cut_power(&self, broker: Barnabas) -> Barnabas {
        self.disk.cut_power();
        broker.kill();
        self.disk.restore_power();
        self.node.start()
    }

    /// Starts the node, and makes the first records of a new topic durable in their segment.
    fn start_with_records(&self) -> (Barnabas, NumberedProducer) {
        let broker = self.node.start();
        create_topic(&mut Client::connect(&broker.bootstrap()), "orders", 1, &[]);
        let mut load = NumberedProducer::new(&broker.bootstrap(), "orders", 1);
        produce(&mut load, 100);
        (broker, load)
    }

    fn restart_and_check(&self, load: &mut NumberedProducer) {
        let broker = self.node.start();
        produce(load, 100);
        let broker = self.cut_power(broker);
        load.check(&broker.bootstrap());
        broker.stop();
    }
}

/// Writes a file again that the disk rejects. Unlike an fsync, `syncfs` leaves the file's error for the next process.
fn leave_write_error(path: &Path) {
    let content = std::fs::read(path).unwrap();
    File::options().write(true).open(path).unwrap().write_all(&content).unwrap();
    RealFs.sync_all(path.parent().unwrap()).expect_err("the disk rejects the file");
}

/// Sends small batches, which are committed through the journal.
fn produce(load: &mut NumberedProducer, records: usize) {
    for _ in 0..records / 50 {
        let mut sent = 0..50;
        load.produce_until(|_| sent.next().is_none());
        load.finish();
    }
}

#[test]
#[ignore = "needs root; run ./test full"]
fn journaled_records_survive_a_failed_writeback_of_their_segment() {
    for mkfs in FILE_SYSTEMS {
        let mut machine = Machine::new(mkfs);
        let (broker, mut load) = machine.start_with_records();
        produce(&mut load, 1_000);
        broker.kill();
        machine.fail_writeback();
        machine.restart_and_check(&mut load);
    }
}

#[test]
#[ignore = "needs root; run ./test full"]
fn recovered_records_survive_a_failed_writeback_before_the_restart() {
    for mkfs in FILE_SYSTEMS {
        let mut machine = Machine::new(mkfs);
        // These records are neither fsynced nor in the journal.
        machine.node.set("barnabas.durability", "kafka");
        let (broker, mut load) = machine.start_with_records();
        produce(&mut load, 1_000);
        broker.kill();
        machine.fail_writeback();
        machine.node.set("barnabas.durability", "fsync-if-alone");
        machine.restart_and_check(&mut load);
    }
}

/// Later frames depend on the frame whose fsync has failed, because the replay finds it in the page cache.
#[test]
#[ignore = "needs root; run ./test full"]
fn the_journal_stays_usable_after_a_failed_commit() {
    for mkfs in FILE_SYSTEMS {
        let mut machine = Machine::new(mkfs);
        let (mut broker, mut load) = machine.start_with_records();
        let mut client = Client::connect(&broker.bootstrap());
        create_topic(&mut client, "other", 1, &[]);
        let write = |value: &str| {
            produce_request(BatchBuilder::new(), ("other", &[0]), &[(now_ms(), value.into())])
        };
        // The first commit of a log may bypass the journal.
        let response = client.call(9, &write("first"));
        assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
        machine.disk.fail_writes_of("unwritable");
        client.send(9, &write("unwritable"));
        let _ = broker.process().wait_for_line("barnabas-journal");
        broker.kill();
        machine.disk.limit(DiskLimits::default());

        machine.node.start().kill();
        let journal = machine.node.data().join("barnabas-journal");
        File::open(&journal).unwrap().sync_data().unwrap();
        let replayed = std::fs::read(&journal).unwrap();
        machine.disk.cut_power();
        machine.disk.restore_power();
        let is_durable = std::fs::read(&journal).unwrap() == replayed;
        assert!(is_durable, "a frame was only in the page cache of {mkfs:?}");
        machine.restart_and_check(&mut load);
    }
}

#[test]
#[ignore = "needs root and Linux 6.8; run ./test full"]
fn a_write_error_invalidates_the_running_marker() {
    for mkfs in FILE_SYSTEMS {
        let mut machine = Machine::new(mkfs);
        let dirs = [machine.node.data()];
        std::fs::create_dir_all(dirs[0].join("orders-0")).unwrap();
        std::fs::write(dirs[0].join("meta.properties"), "").unwrap();
        for has_error in [false, true] {
            running_marker::write(&dirs[0], 7).unwrap();
            let segment = File::options().create(true).append(true).open(machine.segment());
            segment.unwrap().write_all(RECORD.as_bytes()).unwrap();
            if has_error {
                machine.fail_writeback();
            }
            assert_eq!(running_marker::take(&dirs), (!has_error).then_some(7), "{mkfs:?}");
        }
    }
}

#[test]
#[ignore = "needs root; run ./test full"]
fn each_log_directory_of_a_file_system_receives_its_write_error() {
    for mkfs in FILE_SYSTEMS {
        let mut machine = Machine::new(mkfs);
        let dir = machine.node.data();
        let real: Arc<dyn Fs> = Arc::new(RealFs);
        std::fs::create_dir_all(dir.join("orders-0")).unwrap();
        let both = [(); 2].map(|()| WatchedFs::wrap(&real, &Arc::default(), &dir).unwrap());
        std::fs::write(machine.segment(), RECORD).unwrap();
        machine.fail_writeback();
        for fs in both.iter().chain(&both) {
            fs.sync_all(&dir).unwrap_err();
        }
    }
}

#[test]
#[ignore = "needs root; run ./test full"]
fn metadata_survives_a_failed_write_of_the_raft_store() {
    for mkfs in FILE_SYSTEMS {
        let mut machine = Machine::new(mkfs);
        let mut broker = machine.node.start();
        machine.disk.fail_writes_of("failed-topic");
        // The entry spans several pages, which later writes do not touch again.
        let topic = |number| create_topics::CreatableTopic {
            name: format!("failed-topic-{number:0200}").into(),
            num_partitions: 1,
            replication_factor: 1,
            ..Default::default()
        };
        let request = create_topics::Request {
            topics: (0..100).map(topic).collect(),
            timeout_ms: 30_000,
            ..Default::default()
        };
        let mut client = Client::connect(&broker.bootstrap());
        client.send(7, &request);
        assert!(!broker.process().wait_for_end().success());
        // sled can write again while the process exits.
        leave_write_error(&machine.node.data().join("__cluster_metadata-1/raft/db"));
        machine.disk.limit(DiskLimits::default());

        let (broker, load) = machine.start_with_records();
        let mut broker = machine.cut_power(broker);
        load.check(&broker.bootstrap());
        let output = broker.process().output();
        assert!(
            !output.contains("Repairing the metadata"),
            "both copies must be durable: {output}"
        );
        broker.stop();
    }
}
