//! A test fixture: a disk with a journal and partitions whose offsets equal file positions.

use std::io::IoSlice;
use std::ops::Range;
use std::path::PathBuf;

use super::*;
use crate::files::partition_metadata;
use crate::fs::{File, OpenMode, read_file, write_all_at};

pub(super) struct JournalFixture {
    pub(super) mem: MemFs,
    pub(super) faulty: FaultyFs,
    pub(super) capacity: Option<u64>,
    journal: Option<Arc<Journal>>,
    dir: Arc<LogDir>,
    written: u64,
}

/// A partition of one segment.
#[derive(Clone, Debug)]
pub(super) struct TestPartition {
    pub(super) key: PartitionKey,
    pub(super) topic: Arc<str>,
    pub(super) dir: PathBuf,
    /// All bytes written.
    pub(super) bytes: Vec<u8>,
    /// Number of durable bytes.
    pub(super) durable: usize,
}

impl TestPartition {
    pub(super) fn path(&self) -> PathBuf {
        self.dir.join("00000000000000000000.log")
    }

    fn add_to(&self, frame: &mut Frame<'_>, range: Range<usize>) {
        let dirty = DirtyRange {
            key: self.key,
            topic: &self.topic,
            leader_epoch: Some(LeaderEpoch(0)),
            segment_base: Offset(0),
            position: range.start as u64,
            bytes: range.len(),
            base_offset: Offset(range.start as i64),
            end_offset: Offset(range.end as i64),
            creates_log: false,
        };
        let read = |buffer: &mut [u8]| {
            buffer.copy_from_slice(&self.bytes[range]);
            Ok(())
        };
        frame.add(&dirty, read).unwrap();
    }
}

impl JournalFixture {
    pub(super) fn new() -> Self {
        let mem = MemFs::new();
        mem.create_dir_all(Path::new("/logs")).unwrap();
        mem.sync_dir(Path::new("/")).unwrap();
        let faulty = FaultyFs::new(Arc::new(mem.clone()));
        let dir = Arc::new(LogDir::new("/logs"));
        let capacity = Some(64 << 10);
        let mut fixture = Self { mem, faulty, capacity, journal: None, dir, written: 0 };
        fixture.start();
        fixture
    }

    pub(super) fn try_start(&mut self, was_clean: bool) -> Result<JournalStartup, JournalError> {
        let fs: Arc<dyn Fs> = Arc::new(self.faulty.clone());
        let started = Journal::start(&fs, &self.dir, was_clean, self.capacity)?;
        self.journal = started.journal.clone();
        Ok(started)
    }

    pub(super) fn start(&mut self) -> JournalStartup {
        self.try_start(false).unwrap()
    }

    pub(super) fn start_after(&mut self, was_clean: bool) -> JournalStartup {
        self.try_start(was_clean).unwrap()
    }

    pub(super) fn journal(&self) -> &Journal {
        self.journal.as_ref().unwrap()
    }

    /// Durably creates an empty partition of topic "t".
    pub(super) fn partition(&mut self, topic_id: u8, partition: i32) -> TestPartition {
        let key = PartitionKey { topic_id: Uuid::from_bytes([topic_id; 16]), partition };
        let dir = PathBuf::from(format!("/logs/t-{partition}"));
        self.mem.create_dir_all(&dir).unwrap();
        partition_metadata::write(&self.mem, &dir, key.topic_id).unwrap();
        partition_metadata::sync(&self.mem, &dir, None).unwrap();
        let created =
            TestPartition { key, topic: Arc::from("t"), dir, bytes: Vec::new(), durable: 0 };
        self.file(&created).sync_data().unwrap();
        self.mem.sync_dir(&created.dir).unwrap();
        self.mem.sync_dir(Path::new("/logs")).unwrap();
        created
    }

    fn file(&self, partition: &TestPartition) -> Arc<dyn File> {
        self.faulty.open(&partition.path(), OpenMode::Create).unwrap()
    }

    /// Returns bytes that differ from all earlier ones.
    fn fresh(&mut self, count: usize) -> Vec<u8> {
        self.written += 1;
        let text = format!("{:07} ", self.written);
        text.bytes().cycle().take(count).collect()
    }

    pub(super) fn append(&mut self, partition: &mut TestPartition, count: usize) {
        let bytes = self.fresh(count);
        let position = partition.bytes.len() as u64;
        let file = self.mem.open(&partition.path(), OpenMode::Create).unwrap();
        write_all_at(&*file, &mut [IoSlice::new(&bytes)], position).unwrap();
        partition.bytes.extend(bytes);
    }

    pub(super) fn commit(
        &mut self,
        partitions: &mut [&mut TestPartition],
    ) -> Result<(), CommitError> {
        let mut frame = self.journal().begin_frame();
        for partition in &*partitions {
            partition.add_to(&mut frame, partition.durable..partition.bytes.len());
        }
        frame.commit()?;
        for partition in partitions {
            partition.durable = partition.bytes.len();
        }
        Ok(())
    }

    /// Allows frames to overlap, and writes the frame that opens the descriptors for that.
    pub(super) fn allow_overlap(&self) -> Result<(), CommitError> {
        self.journal().may_overlap.store(true, Ordering::Relaxed);
        self.journal().begin_frame().commit()
    }

    /// Writes one frame for every `step` of the bytes that are not durable, until the journal is full.
    pub(super) fn overlap(&self, partition: &TestPartition, step: usize) -> Vec<UnsyncedFrame<'_>> {
        let write = |start| {
            let mut frame = self.journal().begin_frame();
            partition.add_to(&mut frame, start..partition.bytes.len().min(start + step));
            let mut frame = frame.write().ok()?;
            assert!(frame.admit_next());
            Some(frame)
        };
        (partition.durable..partition.bytes.len()).step_by(step).map_while(write).collect()
    }

    /// Fsyncs the partition's segment.
    pub(super) fn flush(&mut self, partition: &mut TestPartition) {
        let sequence = self.journal().last_sequence();
        self.file(partition).sync_data().unwrap();
        self.journal().mark_flushed(partition.key, sequence);
        partition.durable = partition.bytes.len();
    }

    /// Durably replaces the contents with `count` new bytes.
    pub(super) fn rewrite(&mut self, partition: &mut TestPartition, count: usize) {
        partition.bytes = self.fresh(count);
        let file = self.file(partition);
        file.set_len(0).unwrap();
        write_all_at(&*file, &mut [IoSlice::new(&partition.bytes)], 0).unwrap();
        file.sync_data().unwrap();
        partition.durable = count;
    }

    /// Durably truncates the segment.
    pub(super) fn truncate(&mut self, partition: &mut TestPartition, len: usize) {
        partition.bytes.truncate(len);
        let file = self.file(partition);
        file.set_len(len as u64).unwrap();
        file.sync_data().unwrap();
        partition.durable = len;
    }

    pub(super) fn read(&self, partition: &TestPartition) -> Vec<u8> {
        read_file(&self.mem, &partition.path(), 1 << 20).unwrap()
    }

    /// Durably flips a bit of the journal file.
    pub(super) fn flip(&self, position: u64) {
        let byte = read_file(&self.mem, &self.path(), 1 << 30).unwrap()[position as usize];
        self.flip_to(position, byte ^ 1);
    }

    pub(super) fn flip_to(&self, position: u64, byte: u8) {
        let file = self.mem.open(&self.path(), OpenMode::ReadWrite).unwrap();
        write_all_at(&*file, &mut [IoSlice::new(&[byte])], position).unwrap();
        file.sync_data().unwrap();
    }

    pub(super) fn update_header_checksum(&self) {
        let bytes = read_file(&self.mem, &self.path(), 1 << 30).unwrap();
        for (position, byte) in (40..).zip(crc32c::crc32c(&bytes[..40]).to_be_bytes()) {
            self.flip_to(position, byte);
        }
    }

    fn path(&self) -> PathBuf {
        self.dir.path().join(JOURNAL_FILE)
    }
}
