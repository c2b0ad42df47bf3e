//! Creates a log on the real file system for the examples.

use std::path::Path;
use std::sync::Arc;

use protocol_codec::{LeaderEpoch, Uuid};
use storage::commit::SyncQueue;
use storage::fs::RealFs;
use storage::{
    CommitLimit, Log, LogConfig, LogContext, LogDir, OpenFiles, ReadAhead, TopicPartition,
};

/// Creates a log for a new topic `name` in `dir`.
pub(crate) fn log(dir: &Path, name: &str, config: LogConfig) -> Arc<Log> {
    let context = LogContext {
        open_files: OpenFiles::default(),
        read_ahead: ReadAhead::default(),
        fs: Arc::new(RealFs),
        dir: Arc::new(LogDir::new(dir)),
        sync_queue: SyncQueue::new(),
        producer_count: Arc::default(),
    };
    let partition = TopicPartition::new(name, 0);
    let path = dir.join(partition.dir_name());
    let log = Log::create(context, partition, Uuid::ONE, &path, config);
    log.become_leader(LeaderEpoch(0));
    log.set_committed(CommitLimit::SoleReplica);
    log
}
