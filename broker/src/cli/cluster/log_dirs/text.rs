//! The tables of `barnabas cluster log-dirs`.

use std::fmt::Write as _;

use broker_admin::disks::Disk;
use broker_admin::log_dirs::{DirectoryMove, LogDirectory};
use node_common::units::size;
use serde::Serialize;

use super::plan::{MovePlan, unusable_state};
use crate::cli::cluster::moves::{ROWS_MAX, omitted_rows};
use crate::cli::session::Printable;
use crate::cli::style::{Style, counted};
use crate::cli::table::{heading, table};

/// The output of `list`.
#[derive(Debug, Default, Serialize)]
pub(super) struct Listing {
    pub(super) directories: Vec<DirectoryUsage>,
    pub(super) moves: Vec<DirectoryMove>,
}

#[derive(Debug, Serialize)]
pub(super) struct DirectoryUsage {
    broker: i32,
    #[serde(flatten)]
    disk: Disk,
    state: &'static str,
    replicas: usize,
    replica_bytes: u64,
}

impl DirectoryUsage {
    pub(super) fn new(broker: i32, dir: &LogDirectory) -> Self {
        Self {
            broker,
            disk: dir.disk.clone(),
            state: unusable_state(dir).unwrap_or("online"),
            replicas: dir.replicas.len(),
            replica_bytes: dir.replicas.iter().map(|replica| replica.bytes).sum(),
        }
    }
}

fn known_size(bytes: Option<i64>) -> String {
    bytes.and_then(|bytes| u64::try_from(bytes).ok()).map_or_else(|| "-".to_owned(), size)
}

impl Printable for Listing {
    fn text(&self) -> String {
        let names = ["BROKER", "DIRECTORY", "REPLICAS", "SIZE", "DISK USED", "DISK FREE", "STATE"];
        let mut rows = vec![heading(&names)];
        rows.extend(self.directories.iter().map(|usage| {
            let disk = &usage.disk;
            let space = disk.total_bytes.zip(disk.usable_bytes).filter(|(total, _)| *total > 0);
            let used = space.map(|(total, usable)| 100.0 - usable as f64 * 100.0 / total as f64);
            let style = match (disk.unwritable_state().is_some(), disk.is_cordoned) {
                (true, _) => Style::Bad,
                (false, true) => Style::Warning,
                (false, false) => Style::Good,
            };
            vec![
                usage.broker.to_string(),
                disk.directory.clone(),
                usage.replicas.to_string(),
                size(usage.replica_bytes),
                used.map_or_else(|| "-".to_owned(), |percent| format!("{percent:.0}%")),
                known_size(disk.usable_bytes),
                style.paint(usage.state),
            ]
        }));
        let mut out = String::new();
        table(&mut out, &rows);
        if self.moves.is_empty() { out } else { out + "\n" + &self.moves.text() }
    }
}

impl Printable for Vec<DirectoryMove> {
    fn text(&self) -> String {
        let names = ["BROKER", "TOPIC", "PARTITION", "FROM", "TO", "SIZE", "COPIED"];
        let mut rows = vec![heading(&names)];
        rows.extend(self.iter().take(ROWS_MAX).map(|entry| {
            vec![
                entry.broker.to_string(),
                entry.topic.clone(),
                entry.partition.to_string(),
                entry.from.clone(),
                entry.to.clone(),
                size(entry.bytes),
                size(entry.copied_bytes),
            ]
        }));
        let mut out = String::new();
        table(&mut out, &rows);
        out + &omitted_rows(self.len())
    }
}

impl Printable for MovePlan {
    fn text(&self) -> String {
        let mut out = if self.moves.is_empty() {
            "The directory has no replicas.\n".to_owned()
        } else {
            self.moves.text() + "\n"
        };
        // Writing to a string cannot fail.
        for dir in &self.destinations {
            let _ = writeln!(
                out,
                "{} gets {} with {}. Its free space afterwards: {}.",
                dir.directory,
                counted(dir.incoming_replicas, "replica"),
                size(dir.incoming_bytes),
                known_size(dir.usable_bytes_after)
            );
        }
        if let Some(directory) = &self.cordon {
            let _ = writeln!(out, "{directory} will be cordoned, so that it gets no new replicas.");
        }
        out
    }
}
