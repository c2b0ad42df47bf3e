//! Power failure models: which unsynced changes have reached the disk.

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;
use seeded_rng::SeededRng;

use super::MemFs;
use super::dir::MemDir;

/// A unit of state whose unsynced changes survive a power failure independently of other units.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unsynced<'a> {
    /// A 512-byte sector of a file. Each is written atomically, but in any order.
    Sector { file: &'a Path, position: u64 },
    /// The length of a file. If it reaches the disk before the data, the data reads as zeros.
    Length { file: &'a Path },
    /// The entries of a directory. Journaling file systems persist these changes in order.
    Names { dir: &'a Path },
}

/// A callback that returns how many of a unit's changes reached the disk, oldest first. It receives the logical time of
/// each change.
pub type Survivors<'a> = dyn FnMut(Unsynced<'_>, &[u64]) -> usize + 'a;

/// A model of how a disk persists unsynced changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PowerFailure {
    /// All unsynced changes are lost, as if the page cache were dropped.
    NothingUnsynced,
    /// Changes persist in order up to some point, where a write may be torn.
    InOrder,
    /// Sectors and lengths persist independently, in any order. Each directory's changes persist in order,
    /// independently of everything else.
    AnyOrder,
}

impl PowerFailure {
    /// All models.
    pub const ALL: [Self; 3] = [Self::NothingUnsynced, Self::InOrder, Self::AnyOrder];
}

impl MemFs {
    /// Simulates a power failure of this kind. The result is deterministic for a given seed.
    pub fn cut_power(&self, kind: PowerFailure, seed: u64) {
        let mut root = self.root.lock();
        *root = self.surviving_root(&root, kind, seed);
    }

    /// Returns an independent file system with the state that [`MemFs::cut_power`] would leave. This one is unchanged.
    #[must_use]
    pub fn after_power_failure(&self, kind: PowerFailure, seed: u64) -> Self {
        let root = self.surviving_root(&self.root.lock(), kind, seed);
        Self { root: Arc::new(Mutex::new(root)), clock: self.clock.clone() }
    }

    fn surviving_root(&self, root: &MemDir, kind: PowerFailure, seed: u64) -> MemDir {
        let mut rng = SeededRng::new(seed);
        let keeping =
            |survivors: &mut Survivors<'_>| root.after_power_failure(Path::new("/"), survivors);
        match kind {
            PowerFailure::NothingUnsynced => keeping(&mut |_, _| 0),
            PowerFailure::InOrder => {
                // Prefer recent points, because older changes are usually synced.
                let now = self.clock.now();
                let reach = 1 << rng.below(9);
                let until = now - rng.below(now.min(reach) + 1);
                keeping(&mut |_, times| in_order(times, until, &mut rng))
            }
            PowerFailure::AnyOrder => {
                let mut shares = HashMap::new();
                keeping(&mut |unsynced, times| any_order(unsynced, times, &mut shares, &mut rng))
            }
        }
    }
}

fn in_order(times: &[u64], until: u64, rng: &mut SeededRng) -> usize {
    let done = times.partition_point(|time| *time < until);
    let is_torn = times.get(done) == Some(&until);
    done + usize::from(is_torn && rng.below(2) == 1)
}

/// Gives each file its own survival probability, because some are written back early and others late.
fn any_order(
    unsynced: Unsynced<'_>,
    times: &[u64],
    shares: &mut HashMap<PathBuf, u64>,
    rng: &mut SeededRng,
) -> usize {
    let owner = match unsynced {
        Unsynced::Sector { file: owner, .. }
        | Unsynced::Length { file: owner }
        | Unsynced::Names { dir: owner } => owner,
    };
    let share = *shares.entry(owner.to_owned()).or_insert_with(|| rng.below(5));
    if rng.below(4) < share {
        return times.len();
    }
    rng.index(times.len())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::io::IoSlice;

    use super::*;
    use crate::fs::{Fs, OpenMode, read_file, write_all_at};

    /// Returns a file with three synced sectors of ones, overwritten by unsynced twos and threes.
    fn overwritten() -> MemFs {
        let fs = MemFs::new();
        let file = fs.open(Path::new("/f"), OpenMode::Create).unwrap();
        write_all_at(&*file, &mut [IoSlice::new(&[1; 1536])], 0).unwrap();
        file.sync_data().unwrap();
        fs.sync_dir(Path::new("/")).unwrap();
        write_all_at(&*file, &mut [IoSlice::new(&[2; 1024])], 256).unwrap();
        write_all_at(&*file, &mut [IoSlice::new(&[3; 1024])], 1024).unwrap();
        fs
    }

    fn possible_contents(kind: PowerFailure) -> BTreeSet<Vec<u8>> {
        let left = |seed| {
            let fs = overwritten();
            fs.cut_power(kind, seed);
            read_file(&fs, Path::new("/f"), 4096).unwrap()
        };
        (0..2000).map(left).collect()
    }

    #[test]
    fn nothing_unsynced_leaves_synced_contents() {
        assert_eq!(
            possible_contents(PowerFailure::NothingUnsynced),
            BTreeSet::from([vec![1; 1536]])
        );
    }

    #[test]
    fn in_order_tears_at_most_one_write() {
        let left = possible_contents(PowerFailure::InOrder);
        for bytes in &left {
            // If any of the second write survived, all of the first did.
            let second = bytes.get(1024..).unwrap().contains(&3) || bytes.len() > 1536;
            assert!(!second || bytes[256] == 2 && bytes[512] == 2, "{bytes:?}");
        }
        assert!(left.len() > 4, "{}", left.len());
    }

    #[test]
    fn any_order_yields_every_sector_combination() {
        let left = possible_contents(PowerFailure::AnyOrder);
        // Sectors 0, 1 and 2 have 2, 2 and 3 versions. The length is either the old one, or the new one with or without
        // its data: (2 * 2 * 3) * (1 + 2).
        assert_eq!(left.len(), 36);
        assert!(left.iter().any(|bytes| bytes.len() == 2048 && bytes[1536..] == [0; 512]));
    }

    #[test]
    fn directory_changes_are_ordered_and_renames_atomic() {
        let mut seen = BTreeSet::new();
        for seed in 0..200 {
            let fs = MemFs::new();
            fs.open(Path::new("/a"), OpenMode::Create).unwrap();
            fs.sync_dir(Path::new("/")).unwrap();
            fs.rename(Path::new("/a"), Path::new("/b")).unwrap();
            fs.open(Path::new("/c"), OpenMode::Create).unwrap();
            fs.cut_power(PowerFailure::AnyOrder, seed);
            let names = fs.list(Path::new("/")).unwrap().into_iter().map(|entry| entry.name);
            seen.insert(names.collect::<String>());
        }
        assert_eq!(seen.into_iter().collect::<Vec<_>>(), ["a", "b", "bc"]);
    }

    #[test]
    fn same_seed_gives_same_result() {
        for kind in PowerFailure::ALL {
            let left = |seed| {
                let fs = overwritten();
                fs.cut_power(kind, seed);
                read_file(&fs, Path::new("/f"), 4096).unwrap()
            };
            assert!((0..20).all(|seed| left(seed) == left(seed)));
        }
    }
}
