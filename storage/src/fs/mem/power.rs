//! Power failure models: which unsynced changes have reached the disk.

use std::collections::HashMap;
use std::path::{Path, PathBuf};

use super::MemFs;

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
pub enum PowerCut {
    /// All unsynced changes are lost, as if the page cache were dropped.
    NothingUnsynced,
    /// Changes persist in order up to some point, where a write may be torn.
    InOrder,
    /// Sectors and lengths persist independently, in any order. Each directory's changes persist in order,
    /// independently of everything else.
    AnyOrder,
}

impl PowerCut {
    /// All models.
    pub const ALL: [Self; 3] = [Self::NothingUnsynced, Self::InOrder, Self::AnyOrder];
}

/// A seeded pseudorandom number generator (SplitMix64).
#[derive(Clone, Debug)]
struct Dice(u64);

impl Dice {
    fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }

    /// Returns a number in `0..=max`.
    fn up_to(&mut self, max: u64) -> u64 {
        self.next() % (max + 1)
    }
}

impl MemFs {
    /// Simulates a power failure of this kind. The result is deterministic for a given seed.
    pub fn cut_power(&self, kind: PowerCut, seed: u64) {
        let mut dice = Dice(seed);
        match kind {
            PowerCut::NothingUnsynced => self.cut_power_keeping(&mut |_, _| 0),
            PowerCut::InOrder => {
                // Prefer recent points, because older changes are usually synced.
                let now = self.clock.now();
                let reach = 1 << dice.up_to(8);
                let until = now - dice.up_to(now.min(reach));
                self.cut_power_keeping(&mut |_, times| in_order(times, until, &mut dice));
            }
            PowerCut::AnyOrder => {
                let mut shares = HashMap::new();
                self.cut_power_keeping(&mut |what, times| {
                    any_order(what, times, &mut shares, &mut dice)
                });
            }
        }
    }
}

fn in_order(times: &[u64], until: u64, dice: &mut Dice) -> usize {
    let done = times.partition_point(|time| *time < until);
    let is_torn = times.get(done) == Some(&until);
    done + usize::from(is_torn && dice.up_to(1) == 1)
}

/// Gives each file its own survival probability, because some are written back early and others late.
fn any_order(
    what: Unsynced<'_>,
    times: &[u64],
    shares: &mut HashMap<PathBuf, u64>,
    dice: &mut Dice,
) -> usize {
    let owner = match what {
        Unsynced::Sector { file: owner, .. }
        | Unsynced::Length { file: owner }
        | Unsynced::Names { dir: owner } => owner,
    };
    let share = *shares.entry(owner.to_owned()).or_insert_with(|| dice.up_to(4));
    if dice.up_to(3) < share {
        return times.len();
    }
    dice.up_to(times.len() as u64 - 1) as usize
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

    fn left_by(kind: PowerCut) -> BTreeSet<Vec<u8>> {
        let left = |seed| {
            let fs = overwritten();
            fs.cut_power(kind, seed);
            read_file(&fs, Path::new("/f"), 4096).unwrap()
        };
        (0..2000).map(left).collect()
    }

    #[test]
    fn a_disk_that_writes_nothing_back_leaves_what_was_synced() {
        assert_eq!(left_by(PowerCut::NothingUnsynced), BTreeSet::from([vec![1; 1536]]));
    }

    #[test]
    fn a_disk_that_writes_in_order_tears_one_write_at_most() {
        let left = left_by(PowerCut::InOrder);
        for bytes in &left {
            // If any of the second write survived, all of the first did.
            let second = bytes.get(1024..).unwrap().contains(&3) || bytes.len() > 1536;
            assert!(!second || bytes[256] == 2 && bytes[512] == 2, "{bytes:?}");
        }
        assert!(left.len() > 4, "{}", left.len());
    }

    #[test]
    fn a_disk_that_writes_in_any_order_leaves_every_mixture_of_sectors() {
        let left = left_by(PowerCut::AnyOrder);
        // Sectors 0, 1 and 2 have 2, 2 and 3 versions. The length is either the old one, or the new one with or without
        // its data: (2 * 2 * 3) * (1 + 2).
        assert_eq!(left.len(), 36);
        assert!(left.iter().any(|bytes| bytes.len() == 2048 && bytes[1536..] == [0; 512]));
    }

    #[test]
    fn names_survive_in_order_and_a_rename_in_one_step() {
        let mut seen = BTreeSet::new();
        for seed in 0..200 {
            let fs = MemFs::new();
            fs.open(Path::new("/a"), OpenMode::Create).unwrap();
            fs.sync_dir(Path::new("/")).unwrap();
            fs.rename(Path::new("/a"), Path::new("/b")).unwrap();
            fs.open(Path::new("/c"), OpenMode::Create).unwrap();
            fs.cut_power(PowerCut::AnyOrder, seed);
            let names = fs.list(Path::new("/")).unwrap().into_iter().map(|entry| entry.name);
            seen.insert(names.collect::<String>());
        }
        assert_eq!(seen.into_iter().collect::<Vec<_>>(), ["a", "b", "bc"]);
    }

    #[test]
    fn the_same_seed_leaves_the_same() {
        for kind in PowerCut::ALL {
            let left = |seed| {
                let fs = overwritten();
                fs.cut_power(kind, seed);
                read_file(&fs, Path::new("/f"), 4096).unwrap()
            };
            assert!((0..20).all(|seed| left(seed) == left(seed)));
        }
    }
}
