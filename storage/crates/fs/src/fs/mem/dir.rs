//! An in-memory directory: its visible entries, its durable entries, and the changes in between.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use parking_lot::Mutex;

use super::file::MemFile;
use super::{Survivors, Unsynced};

#[derive(Debug, Default)]
pub(super) struct MemDir {
    live: BTreeMap<String, Node>,
    synced: BTreeMap<String, Node>,
    /// The changes that turn `synced` into `live`, oldest first.
    changes: Vec<DirChange>,
}

#[derive(Debug, Clone)]
pub(super) enum Node {
    Dir(Arc<Mutex<MemDir>>),
    File(Arc<MemFile>),
}

/// The creation, removal or atomic rename of an entry.
#[derive(Debug)]
struct DirChange {
    at: u64,
    removed: Option<String>,
    added: Option<(String, Node)>,
}

impl MemDir {
    pub(super) fn get(&self, name: &str) -> Option<&Node> {
        self.live.get(name)
    }

    pub(super) fn nodes(&self) -> impl Iterator<Item = (&String, &Node)> {
        self.live.iter()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.live.is_empty()
    }

    pub(super) fn add(&mut self, at: u64, name: String, node: Node) {
        self.change(DirChange { at, removed: None, added: Some((name, node)) });
    }

    pub(super) fn remove(&mut self, at: u64, name: &str) {
        self.change(DirChange { at, removed: Some(name.to_owned()), added: None });
    }

    /// Renames an entry atomically: a power failure leaves either the old or the new name.
    pub(super) fn rename(&mut self, at: u64, from: &str, to: String, node: Node) {
        self.change(DirChange { at, removed: Some(from.to_owned()), added: Some((to, node)) });
    }

    pub(super) fn sync(&mut self) {
        for change in self.changes.drain(..) {
            change.apply(&mut self.synced);
        }
    }

    /// Calls `visit` for each visible file in the tree, whose root is at `path`.
    pub(super) fn visit_files(&self, path: &Path, visit: &mut dyn FnMut(&Path, &MemFile)) {
        for (name, node) in &self.live {
            match node {
                Node::Dir(dir) => dir.lock().visit_files(&path.join(name), visit),
                Node::File(file) => visit(&path.join(name), file),
            }
        }
    }

    /// Returns a copy of the tree as a power failure would leave it. Existing handles keep the old files.
    pub(super) fn after_power_failure(&self, path: &Path, survivors: &mut Survivors<'_>) -> Self {
        let mut names = self.synced.clone();
        if !self.changes.is_empty() {
            let times: Vec<u64> = self.changes.iter().map(|change| change.at).collect();
            let applied = survivors(Unsynced::Names { dir: path }, &times);
            for change in self.changes.iter().take(applied) {
                change.apply(&mut names);
            }
        }
        for (name, node) in &mut names {
            let path = path.join(name);
            *node = match node {
                Node::Dir(dir) => {
                    let surviving = dir.lock().after_power_failure(&path, survivors);
                    Node::Dir(Arc::new(Mutex::new(surviving)))
                }
                Node::File(file) => {
                    Node::File(Arc::new(file.after_power_failure(&path, survivors)))
                }
            };
        }
        Self { live: names.clone(), synced: names, changes: Vec::new() }
    }

    fn change(&mut self, change: DirChange) {
        change.apply(&mut self.live);
        self.changes.push(change);
    }
}

impl DirChange {
    fn apply(&self, names: &mut BTreeMap<String, Node>) {
        if let Some(removed) = &self.removed {
            names.remove(removed);
        }
        if let Some((name, node)) = &self.added {
            names.insert(name.clone(), node.clone());
        }
    }
}
