//! Plans the moves between the log directories of one broker, and compares their progress with the plan.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::path::Path;

use broker_admin::log_dirs::{self, DirectoryMove, DirectoryReplica, LogDirectory};
use node_common::sort::OrderBy as _;
use node_common::units::size;
use serde::Serialize;
use storage::TopicPartition;

use crate::cli::failure::Failure;

/// The moves that a command would start.
#[derive(Debug, Serialize)]
pub(super) struct MovePlan {
    pub(super) moves: Vec<DirectoryMove>,
    pub(super) destinations: Vec<Destination>,
    /// The directory to add to `cordoned.log.dirs`.
    pub(super) cordon: Option<String>,
}

/// The effect of a plan on a directory that may receive replicas.
#[derive(Debug, Serialize)]
pub(super) struct Destination {
    pub(super) directory: String,
    pub(super) incoming_replicas: usize,
    pub(super) incoming_bytes: u64,
    /// The free space after the plan and all running moves. `None` if the broker does not report it.
    pub(super) usable_bytes_after: Option<i64>,
}

impl Destination {
    /// `is_replanned` selects the running moves that the plan replaces.
    fn new(
        dir: &LogDirectory,
        running: &[DirectoryMove],
        is_replanned: impl Fn(&DirectoryMove) -> bool,
    ) -> Self {
        let directory = dir.disk.directory.clone();
        let change = |entry: &DirectoryMove| {
            let remaining = if is_replanned(entry) { 0 } else { entry.bytes.cast_signed() };
            entry.copied_bytes.cast_signed() - remaining
        };
        let change: i64 = running.iter().filter(|entry| entry.to == directory).map(change).sum();
        let usable_bytes_after = dir.disk.usable_bytes.map(|usable| usable + change);
        Self { directory, incoming_replicas: 0, incoming_bytes: 0, usable_bytes_after }
    }

    fn add(&mut self, broker: i32, replica: &DirectoryReplica, from: &str) -> DirectoryMove {
        self.incoming_replicas += 1;
        self.incoming_bytes += replica.bytes;
        if let Some(usable) = &mut self.usable_bytes_after {
            *usable -= replica.bytes.cast_signed();
        }
        DirectoryMove::new(broker, replica, from, &self.directory)
    }
}

impl MovePlan {
    /// Plans to move the replicas of the `selected` partitions to the directory `to`.
    pub(super) fn to_directory(
        broker: i32,
        dirs: &[LogDirectory],
        selected: &[TopicPartition],
        to: &str,
    ) -> Result<Self, Failure> {
        let dir = find(broker, dirs, to)?;
        if let Some(state) = unusable_state(dir) {
            return Err(Failure::new(format!("{to} is {state}; choose another directory")));
        }
        let is_replanned =
            |entry: &DirectoryMove| is_selected(selected, &entry.topic, entry.partition);
        let mut destination = Destination::new(dir, &log_dirs::moves(broker, dirs), is_replanned);
        let mut moves = Vec::new();
        for source in dirs.iter().filter(|source| source.disk.directory != dir.disk.directory) {
            for replica in &source.replicas {
                if is_selected(selected, &replica.topic, replica.partition) {
                    moves.push(destination.add(broker, replica, &source.disk.directory));
                }
            }
        }
        if moves.is_empty() {
            return Err(Failure::new(format!(
                "broker {broker} has no replica of these partitions outside {to}"
            )));
        }
        Self::checked(moves, vec![destination], None)
    }

    /// Plans to cordon the directory `from` and to move all its replicas, the largest first.
    pub(super) fn emptying(
        broker: i32,
        dirs: &[LogDirectory],
        from: &str,
    ) -> Result<Self, Failure> {
        let source = find(broker, dirs, from)?;
        let from = &source.disk.directory;
        if source.disk.is_offline || source.disk.is_hung {
            return Err(Failure::new(format!(
                "{from} is offline or hung, so its replicas cannot be copied"
            )));
        }
        let running = log_dirs::moves(broker, dirs);
        let others = dirs.iter().filter(|dir| dir.disk.directory != *from);
        let mut destinations: Vec<Destination> = others
            .filter(|dir| unusable_state(dir).is_none())
            .map(|dir| Destination::new(dir, &running, |entry| entry.from == *from))
            .collect();
        let mut replicas: Vec<&DirectoryReplica> = source.replicas.iter().collect();
        replicas.order_by_key(|replica| Reverse(replica.bytes));
        let mut moves = Vec::new();
        for replica in replicas {
            // A repeated command must not restart the copies that are running.
            let is_own = |entry: &&DirectoryMove| {
                entry.topic == replica.topic && entry.partition == replica.partition
            };
            let current = running.iter().find(is_own).map(|entry| &entry.to);
            let best = destinations.iter_mut().max_by_key(|dir| {
                // Small replicas count as 1 MiB, so that empty ones are spread over equal disks.
                let weight = (dir.incoming_replicas as i64) << 20;
                (current == Some(&dir.directory), dir.usable_bytes_after.unwrap_or(0) - weight)
            });
            moves.extend(best.map(|best| best.add(broker, replica, from)));
        }
        if destinations.is_empty() {
            return Err(Failure::new(format!(
                "broker {broker} has no other log directory that is online and not cordoned; add \
                 one to log.dirs, or run barnabas cluster drain {broker}"
            )));
        }
        Self::checked(moves, destinations, (!source.disk.is_cordoned).then(|| from.clone()))
    }

    fn checked(
        moves: Vec<DirectoryMove>,
        mut destinations: Vec<Destination>,
        cordon: Option<String>,
    ) -> Result<Self, Failure> {
        destinations.retain(|dir| dir.incoming_replicas > 0);
        for Destination { directory, incoming_bytes, usable_bytes_after, .. } in &destinations {
            if let Some(missing @ ..0) = *usable_bytes_after {
                return Err(Failure::new(format!(
                    "{directory} lacks {} of free space for the {} that would move there; free some space or \
                     move fewer replicas",
                    size(missing.unsigned_abs()),
                    size(*incoming_bytes)
                )));
            }
        }
        Ok(Self { moves, destinations, cordon })
    }
}

/// Returns the directory with this path, which may have a trailing slash. A relative path selects the only directory
/// that ends with it, because brokers report a relative entry of `log.dirs` as an absolute path.
pub(super) fn find<'a>(
    broker: i32,
    dirs: &'a [LogDirectory],
    path: &str,
) -> Result<&'a LogDirectory, Failure> {
    let suffix = path.trim_start_matches("./");
    let mut found = dirs.iter().filter(|dir| Path::new(&dir.disk.directory).ends_with(suffix));
    let first = found.next();
    let second = found.next();
    first.filter(|_| second.is_none()).ok_or_else(|| {
        let known: Vec<&str> = dirs.iter().map(|dir| dir.disk.directory.as_str()).collect();
        Failure::usage(format!(
            "broker {broker} has no log directory {path}; it has {}",
            known.join(", ")
        ))
    })
}

/// Returns the state that prevents a directory from receiving replicas.
pub(super) fn unusable_state(dir: &LogDirectory) -> Option<&'static str> {
    dir.disk.unwritable_state().or_else(|| dir.disk.is_cordoned.then_some("cordoned"))
}

pub(super) fn is_selected(selected: &[TopicPartition], topic: &str, partition: i32) -> bool {
    selected.iter().any(|item| item.partition == partition && &*item.topic == topic)
}

pub(super) fn is_same_replica(a: &DirectoryMove, b: &DirectoryMove) -> bool {
    (a.broker, a.partition, &a.topic) == (b.broker, b.partition, &b.topic)
}

/// Returns those of one broker's `moves` that are still running, and those that have ended without reaching their
/// destination.
pub(super) fn progress(
    moves: &[DirectoryMove],
    dirs: &[LogDirectory],
) -> (Vec<DirectoryMove>, Vec<DirectoryMove>) {
    let mut current = HashMap::new();
    let mut future = HashMap::new();
    for dir in dirs {
        for (replicas, map) in [(&dir.replicas, &mut current), (&dir.future_replicas, &mut future)]
        {
            map.extend(replicas.iter().map(|replica| {
                ((&replica.topic, replica.partition), (&dir.disk.directory, replica.bytes))
            }));
        }
    }
    let mut running = Vec::new();
    let mut stopped = Vec::new();
    for entry in moves {
        let key = (&entry.topic, entry.partition);
        match (current.get(&key), future.get(&key)) {
            (Some((dir, _)), _) if **dir == entry.to => {}
            (current, Some(&(dir, copied_bytes))) if *dir == entry.to => {
                let bytes = current.map_or(entry.bytes, |(_, bytes)| *bytes);
                running.push(DirectoryMove { bytes, copied_bytes, ..entry.clone() });
            }
            _ => stopped.push(entry.clone()),
        }
    }
    (running, stopped)
}

#[cfg(test)]
mod tests {
    use broker_admin::disks::Disk;

    use super::*;

    const GIB: u64 = 1 << 30;

    fn dir(path: &str, usable_gib: u64, replica_gib: &[u64]) -> LogDirectory {
        let replica = |(partition, gib): (i32, &u64)| DirectoryReplica {
            topic: path.to_owned(),
            partition,
            bytes: gib * GIB,
        };
        let disk = Disk {
            directory: path.to_owned(),
            total_bytes: None,
            usable_bytes: Some((usable_gib * GIB).cast_signed()),
            is_offline: false,
            is_hung: false,
            is_cordoned: false,
        };
        let replicas = (0..).zip(replica_gib).map(replica).collect();
        LogDirectory { disk, replicas, future_replicas: Vec::new() }
    }

    #[test]
    fn emptying_uses_the_free_space_of_uncordoned_directories() {
        let mut dirs = [dir("a", 0, &[3, 6, 4]), dir("b", 10, &[]), dir("c", 8, &[])];
        let plan = MovePlan::emptying(1, &dirs, "a/").unwrap();
        let moves: Vec<_> = plan.moves.iter().map(|entry| (entry.partition, &*entry.to)).collect();
        assert_eq!(moves[..2], [(1, "b"), (2, "c")]);
        assert_eq!((moves.len(), plan.cordon.as_deref()), (3, Some("a")));
        dirs[2].disk.is_cordoned = true;
        let message = MovePlan::emptying(1, &dirs, "a").unwrap_err().message;
        assert!(message.starts_with("b lacks 3"), "{message}");
    }
}
