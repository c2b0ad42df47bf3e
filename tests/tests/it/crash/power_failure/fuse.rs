//! A power failure below a FUSE file system, on which `syncfs` succeeds without writing anything.

use std::path::Path;
use std::process::Command;

use tests::barnabas::Node;
use tests::disk::LoopDisk;
use tests::numbered::NumberedProducer;
use tests::tool::output_of;

/// From 32 logs on, a shutdown prefers one `syncfs` to an fsync of each.
const PARTITIONS: i32 = 40;

/// A view of a directory through FUSE. Dropping it unmounts it.
struct Fuse<'a>(&'a Path);

impl<'a> Fuse<'a> {
    fn mount(source: &Path, target: &'a Path) -> Self {
        let _ = output_of(Command::new("bindfs").args([source, target]), "").ok();
        Self(target)
    }
}

impl Drop for Fuse<'_> {
    fn drop(&mut self) {
        let _ = output_of(Command::new("umount").arg("--lazy").arg(self.0), "");
    }
}

#[test]
#[ignore = "needs root and bindfs; run ./test full"]
fn a_clean_shutdown_on_fuse_survives_a_power_failure() {
    let disk = LoopDisk::new(1024);
    let mounted = tempfile::tempdir().unwrap();
    let fuse = Fuse::mount(&disk.path(), mounted.path());
    let node = Node::new().on(mounted.path()).with("num.partitions", &PARTITIONS.to_string());
    let broker = node.start();
    let mut load = NumberedProducer::new(&node.bootstrap(), "fuse", PARTITIONS);
    // The first records of a log may be fsynced with its new files, but later ones only in the journal.
    for _ in 0..3 {
        load.produce_until_acked(1_000);
        load.finish();
    }
    broker.stop();
    disk.cut_power();
    drop(fuse);
    // The daemon exits a moment after the unmount.
    tests::cluster::wait_until("the disk is unused", || {
        let unmounted = Command::new("umount").arg(disk.path()).output().unwrap();
        unmounted.status.success().then(|| disk.mount())
    });

    let _fuse = Fuse::mount(&disk.path(), mounted.path());
    let broker = node.start();
    load.check(&node.bootstrap());
    broker.stop();
}
